// Sequelize, over node-postgres.

const assert = require("node:assert/strict");
const { DataTypes, Op, Sequelize, UniqueConstraintError } = require("sequelize");

const { PGHOST: host, PGPORT: port, PGUSER: username, PGDATABASE: database } = process.env;
const sequelize = new Sequelize({ dialect: "postgres", host, port, username, database, logging: false });
const schema = sequelize.getQueryInterface();

const Author = sequelize.define("author", {
  name: { type: DataTypes.STRING(80), allowNull: false, unique: true },
  active: { type: DataTypes.BOOLEAN, allowNull: false, defaultValue: true },
  born: DataTypes.DATEONLY,
  genre: DataTypes.ENUM("prose", "verse"),
});
const Book = sequelize.define(
  "book",
  {
    title: { type: DataTypes.STRING(200), allowNull: false, defaultValue: "untitled" },
    status: { type: DataTypes.ENUM("draft", "published", "archived"), allowNull: false, defaultValue: "draft" },
    price: { type: DataTypes.DECIMAL(8, 2), defaultValue: 9.99, comment: "In euros" },
    details: { type: DataTypes.JSONB, defaultValue: {} },
    tags: { type: DataTypes.ARRAY(DataTypes.TEXT), defaultValue: [] },
  },
  {
    indexes: [
      { fields: ["authorId", "title"], unique: true },
      { fields: [{ name: "price", order: "DESC" }], where: { status: "published" } },
    ],
  },
);
Author.hasMany(Book, { foreignKey: { allowNull: false }, onDelete: "CASCADE" });

async function migrate() {
  // sync() adds the missing label, and creates the authors' enum in a DO block.
  await sequelize.query("CREATE TYPE enum_books_status AS ENUM ('draft', 'archived')");
  await sequelize.sync();
  await schema.addConstraint("books", { type: "check", fields: ["price"], where: { price: { [Op.gte]: 0 } } });

  const statements = [];
  await sequelize.sync({ logging: (sql) => statements.push(sql) });
  assert.notDeepEqual(statements, []);
  assert.deepEqual(statements.filter((sql) => !sql.includes("): SELECT ")), []);
}

async function reflect() {
  const print = (rows) => console.log(rows.map((row) => JSON.stringify(row)).sort().join("\n"));
  assert.deepEqual((await schema.showAllTables()).sort(), ["authors", "books"]);
  assert.deepEqual((await schema.describeTable("books")).status.special.sort(), ["archived", "draft", "published"]);
  for (const table of ["authors", "books"]) {
    // Sequelize reads an enum's labels, and the columns behind an index, in no particular order.
    const columns = Object.entries(await schema.describeTable(table));
    print(columns.map(([name, column]) => [name, { ...column, special: column.special.sort() }]));
    const indexes = await schema.showIndex(table);
    print(indexes.map(({ name, primary, unique, fields, definition }) => [name, primary, unique, fields, definition]));
    print(await schema.getForeignKeyReferencesForTable(table));
    // The names of NOT NULL constraints contain OIDs.
    print((await schema.showConstraint(table)).filter(({ constraintName }) => !constraintName.endsWith("_not_null")));
  }
}

async function query() {
  const books = [
    { title: "Emma", status: "published", details: { size: { pages: 474 } }, tags: ["novel", "comedy"] },
    { title: "Lady Susan", status: "archived" },
    { title: "Sanditon" },
  ];
  const austen = await Author.create({ name: "Austen" });
  await Book.bulkCreate(books.map((book) => ({ ...book, authorId: austen.id })));

  const titles = async (where) => (await Book.findAll({ where, order: ["status"] })).map((book) => book.title);
  assert.deepEqual(await titles({}), ["Sanditon", "Emma", "Lady Susan"]);
  assert.deepEqual(await titles({ status: ["draft", "archived"] }), ["Sanditon", "Lady Susan"]);
  assert.deepEqual(await titles({ "details.size.pages": { [Op.gt]: 100 } }), ["Emma"]);
  assert.deepEqual(await titles({ tags: { [Op.contains]: ["comedy"] } }), ["Emma"]);
  const [emma] = (await Author.findOne({ include: { model: Book, where: { status: "published" } } })).books;
  assert.deepEqual([emma.price, emma.details, emma.tags], ["9.99", books[0].details, books[0].tags]);

  const [updated] = await Author.upsert({ name: "Austen", born: "1775-12-16" });
  assert.deepEqual([updated.id, updated.born], [austen.id, "1775-12-16"]);
  const duplicate = sequelize.transaction(async (transaction) => {
    await emma.update({ status: "archived" }, { transaction });
    await Author.create({ name: "Austen" }, { transaction });
  });
  await assert.rejects(duplicate, (error) => error instanceof UniqueConstraintError && error.fields.name === "Austen");
  assert.equal((await emma.reload()).status, "published");
  await austen.destroy();
  assert.equal(await Book.count(), 0);
}

// findOrCreate() inserts through a temporary function, which catches a unique violation.
async function findOrCreate() {
  const options = { where: { name: "Keats" }, defaults: { genre: "verse" } };
  const [keats, isNew] = await Author.findOrCreate(options);
  const [again, isNewAgain] = await Author.findOrCreate(options);
  assert.deepEqual([keats.genre, isNew, again.id, isNewAgain], ["verse", true, keats.id, false]);
  const clash = Author.findOrCreate({ where: { genre: "prose" }, defaults: { name: "Keats" } });
  await assert.rejects(clash, (error) => error instanceof UniqueConstraintError && error.fields.name === "Keats");
}

async function main() {
  await migrate();
  await reflect();
  await query();
  await findOrCreate();
  await Author.sync({ alter: true });
  assert.equal((await Author.findOne()).genre, "verse");
  await sequelize.drop({});
  assert.deepEqual(await schema.showAllTables(), []);
}

main().finally(() => sequelize.close());
