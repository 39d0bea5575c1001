"""postgres_fdw in a PostgreSQL of the suite's own, with the server under test as its foreign server.

It finds the rows to change by their `ctid`, unless it can send the whole statement.
"""

from program import (
    DATABASE,
    HOST,
    PASSWORD,
    PORT,
    POSTGRESQL_BIN,
    USER,
    expect,
    run,
    sql,
)

ROWS = 20_000
LOCAL = "host=127.0.0.1 port=6000 user=postgres dbname=postgres"


def test_import_schema() -> None:
    sql(f"""
        CREATE TABLE items (id uuid PRIMARY KEY, n int NOT NULL, title text DEFAULT 'none', tags text[], extra jsonb);
        INSERT INTO items SELECT md5(n::text)::uuid, n, 'item ' || n, '{{a}}', '{{}}' FROM generate_series(1, {ROWS}) n;
        CREATE TABLE kinds (id int PRIMARY KEY, name text);
        INSERT INTO kinds VALUES (1, 'one'), (2, 'two')""")
    # PostgreSQL refuses to run as root.
    unprivileged = f"unshare --map-user=65534 --map-group=65534 {POSTGRESQL_BIN}"
    run(f"{unprivileged}/initdb --username=postgres --auth=trust --no-sync data")
    run(f"{unprivileged}/pg_ctl start -D data -l log -o '--port=6000 --fsync=off --unix_socket_directories='")
    statements = f"""
        CREATE EXTENSION postgres_fdw;
        CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw
            OPTIONS (host '{HOST}', port '{PORT}', dbname '{DATABASE}', batch_size '100');
        CREATE USER MAPPING FOR postgres SERVER far OPTIONS (user '{USER}', password $password${PASSWORD}$password$);
        IMPORT FOREIGN SCHEMA public FROM SERVER far INTO public OPTIONS (import_default 'true');
        CREATE TABLE chosen AS SELECT generate_series(100, {ROWS}, 100) n;
        SELECT count(*) FROM information_schema.foreign_tables"""
    expect(sql(statements, LOCAL), ["2"])


def test_read() -> None:
    expect(sql("SELECT count(*), sum(n) FROM items", LOCAL), [f"{ROWS}|{ROWS * (ROWS + 1) // 2}"])
    expect(sql("SELECT title, tags, extra FROM items WHERE id = md5('7')::uuid", LOCAL), ["item 7|{a}|{}"])
    expect(sql("SELECT title, name FROM items JOIN kinds k ON k.id = n ORDER BY n", LOCAL), ["item 1|one", "item 2|two"])
    expect(sql("SELECT count(*) FROM items JOIN chosen USING (n)", LOCAL), [str(ROWS // 100)])


def test_analyze() -> None:
    (estimate,) = sql("ANALYZE items; SELECT reltuples FROM pg_class WHERE relname = 'items'", LOCAL)
    assert ROWS / 2 <= float(estimate) <= ROWS * 2, estimate


def test_remote_estimates() -> None:
    query = "SELECT count(*) FROM items JOIN kinds k ON k.id = n JOIN chosen c ON c.n = 100 * k.id"
    expect(sql(f"BEGIN; ALTER SERVER far OPTIONS (ADD use_remote_estimate 'true'); {query}; ROLLBACK", LOCAL), ["2"])


def test_whole_statements() -> None:
    expect(sql("UPDATE items SET title = 'first' WHERE n = 1 RETURNING title", LOCAL), ["first"])
    expect(sql("DELETE FROM items WHERE n = 2 RETURNING title", LOCAL), ["item 2"])


def test_update_row_by_row() -> None:
    sql("UPDATE items i SET title = 'chosen ' || c.n FROM chosen c WHERE c.n = i.n", LOCAL)
    expect(sql("SELECT count(*), bool_and(title = 'chosen ' || n) FROM items WHERE title ~ 'chosen'"), [f"{ROWS // 100}|t"])


def test_delete_row_by_row() -> None:
    sql("DELETE FROM items i USING chosen c WHERE c.n = i.n", LOCAL)
    expect(sql("SELECT count(*), count(*) FILTER (WHERE n % 100 = 0) FROM items"), [f"{ROWS - 1 - ROWS // 100}|0"])


def test_insert_and_roll_back() -> None:
    statements = """
        BEGIN;
        INSERT INTO items (id, n) SELECT gen_random_uuid(), -n FROM chosen;
        SAVEPOINT s;
        DELETE FROM items WHERE n < 0;
        ROLLBACK TO s;
        COMMIT"""
    sql(statements, LOCAL)
    expect(sql("SELECT count(*) FROM items WHERE n < 0 AND title = 'none'"), [str(ROWS // 100)])
