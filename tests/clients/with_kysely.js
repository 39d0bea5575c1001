// Kysely, over node-postgres.

const assert = require("node:assert/strict");
const { Kysely, PostgresDialect, sql } = require("kysely");
const { jsonArrayFrom } = require("kysely/helpers/postgres");
const { Migrator } = require("kysely/migration");
const { Pool } = require("pg");

const db = new Kysely({ dialect: new PostgresDialect({ pool: new Pool() }) });

async function up({ schema }) {
  await schema.createType("book_status").asEnum(["draft", "published", "archived"]).execute();
  await schema
    .createTable("author")
    .addColumn("id", "serial", (column) => column.primaryKey())
    .addColumn("name", "varchar(80)", (column) => column.notNull().unique())
    .addColumn("active", "boolean", (column) => column.notNull().defaultTo(true))
    .execute();
  await schema
    .createTable("book")
    .addColumn("id", "integer", (column) => column.generatedAlwaysAsIdentity().primaryKey())
    .addColumn("author_id", "integer", (column) => column.notNull().references("author.id").onDelete("cascade"))
    .addColumn("title", "text", (column) => column.notNull())
    .addColumn("status", sql`book_status`, (column) => column.notNull().defaultTo("draft"))
    .addColumn("price", "numeric(8, 2)", (column) => column.defaultTo(9.99).check(sql`price >= 0`))
    .addColumn("details", "jsonb")
    .addColumn("tags", sql`text[]`, (column) => column.notNull().defaultTo("{}"))
    .addUniqueConstraint("one_title_per_author", ["author_id", "title"])
    .execute();
  await schema.createIndex("book_by_status").on("book").column("status").execute();
}

async function down({ schema }) {
  await schema.dropTable("book").execute();
  await schema.dropTable("author").execute();
  await schema.dropType("book_status").execute();
}

/** The names of the migrations that ran. */
async function applied(migration) {
  const { error, results } = await migration;
  assert.ifError(error);
  return results.map((result) => result.migrationName);
}

async function reflect() {
  const tables = await db.introspection.getTables();
  assert.deepEqual(tables.map((table) => table.name), ["author", "book"]);
  tables.flatMap((table) => table.columns).forEach((column) => console.log(JSON.stringify(column)));
  console.log((await db.introspection.getSchemas()).map((schema) => schema.name).sort());
}

async function query() {
  const author = await db.insertInto("author").values({ name: "Austen" }).returning("id").executeTakeFirstOrThrow();
  const books = [
    { title: "Emma", status: "published", details: { pages: 474 }, tags: ["novel", "comedy"] },
    { title: "Lady Susan", status: "archived" },
    { title: "Sanditon" },
  ];
  await db.insertInto("book").values(books.map((book) => ({ ...book, author_id: author.id }))).execute();

  const ordered = db.selectFrom("book").select("title").orderBy("status");
  const titles = async (...condition) => (await ordered.where(...condition).execute()).map((book) => book.title);
  assert.deepEqual(await titles("status", "in", ["archived", "draft"]), ["Sanditon", "Lady Susan"]);
  assert.deepEqual(await titles((eb) => eb(eb.ref("details", "->>").key("pages"), "=", "474")), ["Emma"]);
  assert.deepEqual(await titles("tags", "@>", sql.val(["comedy"])), ["Emma"]);

  const published = ordered.select(["status", "details", "tags"]).where("status", "=", "published");
  const nested = jsonArrayFrom(published.whereRef("author_id", "=", "author.id")).as("books");
  assert.deepEqual(await db.selectFrom("author").select(nested).execute(), [{ books: [books[0]] }]);

  const upsert = (transaction) =>
    transaction
      .insertInto("book")
      .values({ author_id: author.id, title: "Sanditon", status: "published" })
      .onConflict((conflict) =>
        conflict.constraint("one_title_per_author").doUpdateSet((eb) => ({ status: eb.ref("excluded.status") })),
      )
      .returning(["id", "status", "price"])
      .execute();
  const upserted = await db.transaction().setIsolationLevel("serializable").execute(upsert);
  assert.deepEqual(upserted, [{ id: 3, status: "published", price: "9.99" }]);
  await assert.rejects(db.updateTable("book").set({ status: "lost" }).execute(), { code: "22P02" });
}

async function main() {
  const migrator = new Migrator({ db, provider: { getMigrations: async () => ({ library: { up, down } }) } });
  assert.deepEqual(await applied(migrator.migrateToLatest()), ["library"]);
  assert.deepEqual(await applied(migrator.migrateToLatest()), []);
  await reflect();
  await query();
  assert.deepEqual(await applied(migrator.migrateDown()), ["library"]);
  assert.deepEqual(await db.introspection.getTables(), []);
}

main().finally(() => db.destroy());
