"""asyncpg, which uses binary formats and reads the catalogs to learn each type that it does not know."""

import asyncio
import json
from decimal import Decimal
from pathlib import Path

import asyncpg
from expect import equal, raises


async def migrate(connection):
    """asyncpg has no migration tool: the schema's own IF NOT EXISTS must skip what is there."""
    create_type, rest = Path(__file__).with_name("library.sql").read_text().split(";", 1)
    await connection.execute(create_type)
    relations = "SELECT oid, relname FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY oid"
    await connection.execute(rest)
    before = await connection.fetch(relations)
    await connection.execute(rest)
    equal(await connection.fetch(relations), before)


async def reflect(connection):
    statement = await connection.prepare("SELECT * FROM book WHERE status = ANY($1) AND tags && $2 AND price < $3")
    equal([parameter.name for parameter in statement.get_parameters()], ["book_status[]", "text[]", "numeric"])
    for column in statement.get_attributes():
        print(column.name, column.type.name, column.type.kind, column.type.schema)


async def query(connection):
    await connection.set_type_codec("jsonb", schema="pg_catalog", encoder=json.dumps, decoder=json.loads)
    author = await connection.fetchval("INSERT INTO author (name) VALUES ($1) RETURNING id", "Austen")
    await connection.executemany(
        "INSERT INTO book (author_id, title, status, details, tags) VALUES ($1, $2, $3, $4, $5)",
        [(author, "Emma", "published", {"pages": 474}, ["novel", None]), (author, "Sanditon", "draft", {}, [])],
    )
    copied = await connection.copy_records_to_table(
        "book", columns=["author_id", "title", "status"], records=[(author, "Lady Susan", "archived")]
    )
    equal(copied, "COPY 1")

    emma = await connection.fetchrow("SELECT status, price, details, tags FROM book WHERE details @> $1", {"pages": 474})
    equal(tuple(emma), ("published", Decimal("9.99"), {"pages": 474}, ["novel", None]))
    statuses = "SELECT array_agg(status ORDER BY status) FROM catalogue WHERE status = ANY($1)"
    equal(await connection.fetchval(statuses, ["archived", "draft"]), ["draft", "archived"])
    row = await connection.fetchval("SELECT author FROM author")
    equal(dict(row), {"id": author, "name": "Austen", "country": "GB", "active": True, "born": None})

    async with connection.transaction():
        with raises(asyncpg.InvalidTextRepresentationError, 'enum book_status: "lost"'):
            async with connection.transaction():
                await connection.execute("UPDATE book SET status = $1", "lost")
        cursor = connection.cursor("SELECT title FROM book ORDER BY status", prefetch=2)
        equal([book["title"] async for book in cursor], ["Sanditon", "Emma", "Lady Susan"])


async def main():
    # A pool resets each connection that it gets back.
    async with asyncpg.create_pool(min_size=1, max_size=1) as pool:
        for step in [migrate, reflect, query]:
            async with pool.acquire() as connection:
                await step(connection)


asyncio.run(main())
