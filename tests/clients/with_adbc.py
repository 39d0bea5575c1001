"""ADBC, which moves Arrow tables with binary COPY and finds types by the names of their receive functions."""

from datetime import UTC, date, datetime
from pathlib import Path

import pyarrow as pa
from adbc_driver_postgresql import dbapi
from expect import equal

SALES = pa.table(
    {
        "title": ["Emma", "Emma", None],
        "copies": pa.array([2, 3, None], pa.int32()),
        "amount": [19.98, 29.97, None],
        "day": [date(2024, 2, 29), date(2024, 3, 1), None],
        "paid": [datetime(2024, 3, 1, 12, tzinfo=UTC), None, None],
        "coupons": [["spring", "club"], [], None],
    }
)


def reflect(connection):
    equal(connection.adbc_get_table_schema("sale"), SALES.schema)
    print(connection.adbc_get_table_schema("book"), sorted(connection.adbc_get_table_types()))
    name = connection.adbc_current_catalog
    [catalog] = connection.adbc_get_objects(catalog_filter=name, db_schema_filter="public").read_all().to_pylist()
    tables = sorted(catalog["catalog_db_schemas"][0]["db_schema_tables"], key=lambda table: table["table_name"])
    equal([table["table_name"] for table in tables], ["author", "book", "catalogue", "sale"])
    for table in tables:
        print(table["table_name"], table["table_type"])
        print(*sorted((c["ordinal_position"], c["column_name"], c["remarks"]) for c in table["table_columns"]))
        print(*sorted(table["table_constraints"], key=lambda constraint: constraint["constraint_name"]), sep="\n")


def query(cursor):
    cursor.execute("INSERT INTO author (name) VALUES ($1)", ["Austen"])
    cursor.executemany(
        "INSERT INTO book (author_id, title, status, details, tags) VALUES (1, $1, $2::book_status, $3::jsonb, $4)",
        [("Emma", "published", '{"pages":474}', ["novel", "comedy"]), ("Sanditon", "draft", "{}", ["unfinished"])],
    )
    cursor.execute("SELECT title, status, details, tags FROM book ORDER BY status")
    equal(
        cursor.fetchall(),
        [("Sanditon", "draft", "{}", ["unfinished"]), ("Emma", "published", '{"pages": 474}', ["novel", "comedy"])],
    )
    cursor.execute("SELECT sum(copies) FROM sale JOIN book USING (title) WHERE $1 = ANY(tags)", ["comedy"])
    equal(cursor.fetchall(), [(5,)])
    cursor.execute("SELECT * FROM sale ORDER BY day")
    equal(cursor.fetch_arrow_table(), SALES)


def main():
    with dbapi.connect("postgresql://", autocommit=True) as connection, connection.cursor() as cursor:
        cursor.executescript(Path(__file__).with_name("library.sql").read_text())
    # The driver reads pg_type only when it connects.
    with dbapi.connect("postgresql://") as connection, connection.cursor() as cursor:
        # ADBC's only migration is `create_append`: the second one finds the table, and keeps it.
        equal(cursor.adbc_ingest("sale", SALES[:1], mode="create_append"), 1)
        equal(cursor.adbc_ingest("sale", SALES[1:], mode="create_append"), 2)
        connection.commit()
        reflect(connection)
        query(cursor)


main()
