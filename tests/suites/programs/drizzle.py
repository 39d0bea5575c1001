"""Drizzle, an ORM with a schema tool: migrates, pushes a change, introspects the result, and runs relational queries."""

import json
from pathlib import Path
from typing import Any

from program import PREFIX, expect, node, run, sql, url

NPM = ["drizzle-kit@0.31.11", "drizzle-orm@0.45.4", "pg@8.23.1"]

SCHEMA = """
const { relations, sql } = require("drizzle-orm"), pg = require("drizzle-orm/pg-core");
const genre = pg.pgEnum("genre", ["novel", "poem"]);
const authors = pg.pgTable("authors", {
    id: pg.integer().primaryKey().generatedAlwaysAsIdentity(),
    name: pg.varchar({ length: 40 }).notNull().unique(),
});
const books = pg.pgTable("books", {
    id: pg.serial().primaryKey(),
    author: pg.integer().notNull().references(() => authors.id, { onDelete: "cascade" }),
    title: pg.text().notNull(),
    pages: pg.integer().default(1),
    genre: genre().default("novel"),
    tags: pg.text().array(),
    extra: pg.jsonb(),
    added: pg.timestamp({ withTimezone: true }).defaultNow(),
}, book => [pg.index("by_author").on(book.author, book.pages.desc()), pg.check("positive", sql`pages > 0`)]);
module.exports = {
    genre, authors, books,
    ofAuthors: relations(authors, ({ many }) => ({ books: many(books) })),
    ofBooks: relations(books, ({ one }) => ({ by: one(authors, { fields: [books.author], references: [authors.id] }) })),
};
"""


def kit(command: str) -> str:
    return run(f"drizzle-kit {command} --config drizzle.config.json")


def script(body: str) -> Any:
    return node(f"""
        const orm = require("drizzle-orm"), schema = require("./schema.js"), {{ authors, books }} = schema;
        const db = require("drizzle-orm/node-postgres").drizzle("{url()}", {{ schema }});
        {body}""")


def test_generate_and_migrate() -> None:
    Path("node_modules").symlink_to(PREFIX / "node_modules")
    Path("schema.js").write_text(SCHEMA)
    settings = {"dialect": "postgresql", "schema": "schema.js", "dbCredentials": {"url": url()}}
    Path("drizzle.config.json").write_text(json.dumps(settings))
    for command in ("generate", "migrate", "migrate"):
        kit(command)
    expect(sql("SELECT count(*) FROM drizzle.__drizzle_migrations"), ["1"])


def test_push_finds_no_difference() -> None:
    output = kit("push --verbose")
    assert "No changes detected" in output, output


def test_relational_queries() -> None:
    found = script("""
        await db.insert(authors).values([{ name: "Ada" }, { name: "Bob" }]);
        await db.insert(books).values([1, 2, 3, 4, 5].map(n => (
            { author: n % 2 + 1, title: `Book ${n}`, pages: 10 * n, tags: [`t${n}`], extra: { n } })));
        const longest = { columns: { tags: true, extra: true }, orderBy: orm.desc(books.pages), limit: 2 };
        return db.query.authors.findMany({ orderBy: authors.name, with: { books: longest } });""")
    expect([author["name"] for author in found], ["Ada", "Bob"])
    expected = [[{"tags": [f"t{n}"], "extra": {"n": n}} for n in numbers] for numbers in ((4, 2), (5, 3))]
    expect([author["books"] for author in found], expected)


def test_nested_transaction_and_upsert() -> None:
    result = script("""
        let code;
        await db.transaction(async outer => {
            await outer.insert(books).values({ id: 1, author: 1, title: "Other" })
                .onConflictDoUpdate({ target: books.id, set: { pages: orm.sql`${books.pages} + 1` } });
            await outer.transaction(inner => inner.update(books).set({ pages: 0 })).catch(error => code = error.cause.code);
        });
        const sums = db.select({ pages: orm.sum(books.pages) }).from(books).groupBy(books.author).orderBy(books.author);
        return [code, await sums];""")
    expect(result, ["23514", [{"pages": "60"}, {"pages": "91"}]])


def test_push_a_change() -> None:
    changed = SCHEMA.replace('"poem"]', '"essay", "poem"]').replace("length: 40", "length: 80")
    changed = changed.replace("extra:", 'price: pg.numeric({ precision: 6, scale: 2 }).notNull().default("9.50"), extra:')
    Path("schema.js").write_text(changed)
    assert "Changes applied" in kit("push")
    expect(sql("SELECT sum(price), enum_range(NULL::genre) FROM books"), ["47.50|{novel,essay,poem}"])
    assert "No changes detected" in kit("push")


def test_introspect() -> None:
    run(["drizzle-kit", "pull", "--dialect=postgresql", f"--url={url()}", "--out=pulled"])
    pulled = json.loads(Path("pulled/meta/0000_snapshot.json").read_text())
    authors, books = pulled["tables"]["public.authors"], pulled["tables"]["public.books"]
    expect(pulled["enums"]["public.genre"]["values"], ["novel", "essay", "poem"])
    expect((authors["columns"]["id"]["identity"]["type"], authors["columns"]["name"]["type"]), ("always", "varchar(80)"))
    types = ["serial", "integer", "text", "integer", "genre", "text[]", "jsonb", "timestamp with time zone", "numeric(6, 2)"]
    expect([column["type"] for column in books["columns"].values()], types)
    expect([(key["tableTo"], key["onDelete"]) for key in books["foreignKeys"].values()], [("authors", "cascade")])
    index = books["indexes"]["by_author"]["columns"]
    expect({each["expression"]: each["asc"] for each in index}, {"author": True, "pages": False})
    expect(books["checkConstraints"]["positive"]["value"], "pages > 0")
