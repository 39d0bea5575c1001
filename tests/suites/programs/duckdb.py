"""DuckDB's postgres extension. It reads ranges of `ctid` on several connections that share a snapshot, and writes by `ctid`."""

import duckdb
from program import PREFIX, expect, sql, url

# The second package holds DuckDB's own build of the extension, whose signature DuckDB checks when it loads it.
PIP = ["duckdb==1.5.5", "duckdb-extension-postgres-scanner==1.5.5"]

ROWS = 20_000


def query(statements: str) -> list[tuple[object, ...]]:
    with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 4}) as connection:
        connection.load_extension(str(next(PREFIX.rglob("postgres_scanner.duckdb_extension"))))
        connection.execute(f"ATTACH '{url()}' AS far (TYPE postgres)")
        return connection.execute(statements).fetchall()


def test_attach() -> None:
    sql(f"""
        CREATE TYPE state AS ENUM ('new', 'used');
        CREATE TABLE items (id uuid PRIMARY KEY, n int NOT NULL, title text, price numeric(9, 2), tags text[], state state);
        INSERT INTO items SELECT md5(n::text)::uuid, n, 'item ' || n, n / 4.0, '{{a,b}}', 'new' FROM generate_series(1, {ROWS}) n;
        ANALYZE items""")
    expect([row[0] for row in query("DESCRIBE far.items")], ["id", "n", "title", "price", "tags", "state"])


def test_read() -> None:
    expect(query("SELECT count(*), sum(n) FROM far.items"), [(ROWS, ROWS * (ROWS + 1) // 2)])
    expect(query("SELECT title, price, tags, state FROM far.items WHERE n = 6"), [("item 6", 1.5, ["a", "b"], "new")])
    expect(query("FROM postgres_query('far', 'SELECT max(n) FROM items')"), [(ROWS,)])


def test_read_in_parallel() -> None:
    expect(query("SET pg_pages_per_task = 20; SELECT count(*), count(DISTINCT id) FROM far.items"), [(ROWS, ROWS)])


def test_update() -> None:
    expect(query("UPDATE far.items SET title = 'chosen ' || n WHERE n % 10 = 0"), [(ROWS // 10,)])
    changed = sql("SELECT count(*), bool_and(title = 'chosen ' || n AND n % 10 = 0) FROM items WHERE title ~ 'chosen'")
    expect(changed, [f"{ROWS // 10}|t"])


def test_delete() -> None:
    expect(query("DELETE FROM far.items WHERE n % 10 = 1"), [(ROWS // 10,)])
    expect(sql("SELECT count(*), count(*) FILTER (WHERE n % 10 = 1) FROM items"), [f"{ROWS - ROWS // 10}|0"])


def test_create_and_insert() -> None:
    query("CREATE TABLE far.squares AS SELECT n, n * n AS square, [n] AS list FROM range(1000) t(n)")
    query("INSERT INTO far.squares SELECT n, 0, [] FROM far.items WHERE n = 2")
    expect(sql("SELECT count(*), max(square) FROM squares"), ["1001|998001"])
