"""pgloader: migrates a SQLite database with its keys and indexes, and loads a CSV file that has bad rows."""

import sqlite3
from contextlib import closing
from pathlib import Path

from program import expect, run, sql, url

DEBIAN = ["pgloader"]

SQLITE = """
    CREATE TABLE artists (id INTEGER PRIMARY KEY AUTOINCREMENT, name VARCHAR(40) NOT NULL);
    CREATE TABLE albums (
        id INTEGER PRIMARY KEY AUTOINCREMENT, artist INTEGER REFERENCES artists (id), title TEXT, price NUMERIC(6, 2),
        released DATETIME, cover BLOB);
    CREATE UNIQUE INDEX by_name ON artists (name);
    CREATE INDEX by_artist ON albums (artist);
    WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 100)
        INSERT INTO artists SELECT n, 'artist ' || n FROM s;
    INSERT INTO albums SELECT NULL, a.id, 'Café ' || b.id, 9.5, '2001-02-03 04:05:06', x'00ff' FROM artists a, artists b;"""


def migrate() -> None:
    report = run(["pgloader", "--on-error-stop", "music.db", url()])
    assert " ERROR " not in report and " FATAL " not in report, report
    expect(sql("SELECT count(*), sum(price), count(DISTINCT artist) FROM albums"), ["10000|95000.00|100"])


def test_migrate_from_sqlite() -> None:
    with closing(sqlite3.connect("music.db")) as source:
        source.executescript(SQLITE)
    migrate()
    expect(sql("SELECT title, released::date, cover FROM albums WHERE id = 1"), [r"Café 1|2001-02-03|\x00ff"])


def test_keys_indexes_and_sequences() -> None:
    constraints = "SELECT contype FROM pg_constraint WHERE conrelid = 'albums'::regclass AND contype <> 'n' ORDER BY 1"
    expect(sql(constraints), ["f", "p"])
    expect(sql("SELECT count(*) FROM pg_indexes WHERE schemaname = 'public'"), ["4"])
    expect(sql("INSERT INTO artists (name) VALUES ('new') RETURNING id"), ["101"])


def test_migrate_again() -> None:
    migrate()
    expect(sql("SELECT count(*) FROM artists"), ["100"])


def test_csv_with_bad_rows() -> None:
    Path("sales.csv").write_text("".join(f"{n},{'many' if n % 400 == 0 else 2}\n" for n in range(1, 1001)))
    Path("sales.load").write_text(f"""
        LOAD CSV FROM 'sales.csv' INTO {url()} TARGET TABLE sales
        WITH truncate, fields terminated by ','
        BEFORE LOAD DO $$ CREATE TABLE sales (id int PRIMARY KEY, amount int) $$;""")
    run("pgloader --root-dir /tmp/work/rejected/ sales.load", status=None)
    expect(sql("SELECT count(*), sum(amount) FROM sales"), ["998|1996"])
    expect(next(Path("rejected").rglob("sales.dat")).read_text().split(), ["400", "many", "800", "many"])
