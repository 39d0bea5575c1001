// TypeORM, over node-postgres.

const assert = require("node:assert/strict");
const { ArrayContains, DataSource, EntitySchema, In, JsonContains, MoreThan } = require("typeorm");

function dataSource(statuses) {
  const author = new EntitySchema({
    name: "author",
    columns: {
      id: { type: "uuid", primary: true, generated: "uuid" },
      name: { type: "varchar", length: 80, unique: true },
      active: { type: "boolean", default: true },
      born: { type: "date", nullable: true },
    },
    relations: { books: { type: "one-to-many", target: "book", inverseSide: "author", cascade: true } },
  });
  const book = new EntitySchema({
    name: "book",
    columns: {
      id: { type: "int", primary: true, generated: true },
      title: { type: "varchar", length: 200, default: "untitled" },
      status: { type: "enum", enum: statuses, default: "draft" },
      price: { type: "numeric", precision: 8, scale: 2, default: () => "9.99", comment: "In euros" },
      details: { type: "jsonb", default: {} },
      tags: { type: "text", array: true, default: [] },
      added: { type: "timestamptz", createDate: true },
    },
    relations: { author: { type: "many-to-one", target: "author", nullable: false, onDelete: "CASCADE" } },
    uniques: [{ name: "one_title_per_author", columns: ["author", "title"] }],
    checks: [{ name: "price_is_not_negative", expression: "price >= 0" }],
    indices: [{ columns: ["status", "added"] }, { columns: ["price"], where: "price > 0" }],
  });
  return new DataSource({ type: "postgres", entities: [author, book] }).initialize();
}

async function migrate(source) {
  const pending = async () => (await source.driver.createSchemaBuilder().log()).upQueries.map(({ query }) => query);
  assert.notDeepEqual(await pending(), []);
  await source.synchronize();
  assert.deepEqual(await pending(), []);
}

async function reflect(source) {
  const runner = source.createQueryRunner();
  for (const name of ["author", "book"]) {
    const { columns, indices, uniques, checks, foreignKeys } = await runner.getTable(name);
    const parts = [columns, indices, uniques, checks, foreignKeys].flat();
    // TypeORM reads the columns of an index or a constraint in no particular order.
    parts.forEach((part) => part.columnNames?.sort());
    console.log(parts.map((part) => JSON.stringify(part)).sort().join("\n"));
  }
  await runner.release();
}

async function query(source) {
  const [authors, books] = ["author", "book"].map((name) => source.getRepository(name));
  const austen = await authors.save({
    name: "Austen",
    books: [
      { title: "Emma", status: "published", details: { pages: 474 }, tags: ["novel", "comedy"] },
      { title: "Lady Susan", status: "archived" },
      { title: "Sanditon" },
    ],
  });
  const { status, price, details, tags } = austen.books[2];
  assert.deepEqual([status, price, details, tags], ["draft", "9.99", {}, []]);

  const titles = async (where) => (await books.find({ where, order: { status: "ASC" } })).map((book) => book.title);
  assert.deepEqual(await titles({ status: MoreThan("draft") }), ["Emma", "Lady Susan"]);
  assert.deepEqual(await titles({ status: In(["draft"]), author: { name: "Austen" } }), ["Sanditon"]);
  assert.deepEqual(await titles({ details: JsonContains({ pages: 474 }) }), ["Emma"]);
  assert.deepEqual(await titles({ tags: ArrayContains(["comedy"]) }), ["Emma"]);
  const [page, count] = await authors.findAndCount({ relations: { books: true }, take: 1 });
  assert.deepEqual([page[0].books.length, count], [3, 1]);

  await authors.upsert({ name: "Austen", born: "1775-12-16" }, ["name"]);
  assert.equal((await authors.findOneBy({ id: austen.id })).born, "1775-12-16");
  const negative = source.transaction((manager) => manager.update("book", { title: "Emma" }, { price: -1 }));
  await assert.rejects(negative, { code: "23514", constraint: "price_is_not_negative" });
}

async function main() {
  const first = await dataSource(["draft", "published", "archived", "lost"]);
  await migrate(first);
  await reflect(first);
  await query(first);
  await first.destroy();

  // To remove a label, TypeORM renames the enum type, creates another, and converts the column.
  const second = await dataSource(["draft", "reviewed", "published", "archived"]);
  await migrate(second);
  assert.equal(await second.getRepository("book").countBy({ status: MoreThan("reviewed") }), 2);
  await second.dropDatabase();
  await second.destroy();
}

main();
