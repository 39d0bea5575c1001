"""pgTAP, unit tests in SQL: installed from its script, and run by pg_prove on a small schema."""

from pathlib import Path

from program import expect, run, sql

DEBIAN = ["postgresql-15-pgtap", "libtap-parser-sourcehandler-pgtap-perl"]

SCHEMA = """
    CREATE SCHEMA shop;
    CREATE TYPE shop.state AS ENUM ('open', 'paid');
    CREATE DOMAIN shop.price AS numeric(8, 2) CHECK (VALUE >= 0);
    CREATE TABLE shop.items (id serial PRIMARY KEY, title varchar(40) NOT NULL UNIQUE, price shop.price, n int DEFAULT 1);
    CREATE TABLE shop.orders (id int PRIMARY KEY CHECK (id > 0), item int REFERENCES shop.items, state shop.state);
    CREATE TABLE shop.log (day int) PARTITION BY RANGE (day);
    CREATE TABLE shop.log_1 PARTITION OF shop.log FOR VALUES FROM (0) TO (10);
    CREATE INDEX by_title ON shop.items (lower(title));
    CREATE VIEW shop.paid AS SELECT * FROM shop.orders WHERE state = 'paid';
    CREATE FUNCTION shop.twice(int) RETURNS int IMMUTABLE STRICT LANGUAGE sql AS 'SELECT 2 * $1';
    CREATE FUNCTION shop.keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER keep BEFORE INSERT ON shop.items FOR EACH ROW EXECUTE FUNCTION shop.keep();
    CREATE POLICY positive ON shop.items FOR SELECT USING (id > 0);
    GRANT SELECT ON shop.items TO pg_monitor;
    INSERT INTO shop.items (title, price) VALUES ('tea', 2), ('cake', 4)"""


def prove(assertions: str) -> None:
    """Each line is a call of pgTAP. It gets a file of its own, so that one error does not hide the others."""
    files = [Path(f"{n}_{call.split('(')[0].strip()}.sql") for n, call in enumerate(assertions.strip().splitlines())]
    for file, call in zip(files, assertions.strip().splitlines(), strict=True):
        file.write_text(f"BEGIN; SELECT plan(1); SELECT {call}; SELECT * FROM finish(); ROLLBACK;")
    assert f"Tests={len(files)}," in run(["pg_prove", *files])


def test_install() -> None:
    sql(Path("/usr/share/postgresql/15/extension/pgtap.sql").read_text())
    sql(SCHEMA)


def test_values_and_errors() -> None:
    prove("""
        is(shop.twice(2), 4)
        matches('tea'::text, '^t')
        cmp_ok(1, '<', 2)
        isa_ok(1.5, 'numeric')
        throws_ok($$INSERT INTO shop.orders VALUES (1, 99)$$, '23503')
        throws_like($$UPDATE shop.items SET price = -1$$, '%violates check constraint%')
        lives_ok($$INSERT INTO shop.orders VALUES (1, 1)$$)
        performs_ok('SELECT 1', 10000)""")


def test_results() -> None:
    prove("""
        results_eq('SELECT title::text FROM shop.items ORDER BY id', ARRAY['tea', 'cake'])
        results_eq('SELECT id, n FROM shop.items ORDER BY id', 'VALUES (1, 1), (2, 1)')
        results_ne('SELECT 1', 'SELECT 2')
        set_eq('SELECT id FROM shop.items', ARRAY[2, 1])
        bag_eq('SELECT n FROM shop.items', 'VALUES (1), (1)')
        set_has('SELECT id FROM shop.items', 'SELECT 1')
        is_empty('SELECT * FROM shop.paid')
        row_eq('SELECT 1, 2, NULL::shop.state', ROW(1, 2, NULL)::shop.orders)""")


def test_schema() -> None:
    prove("""
        schemas_are(ARRAY['public', 'shop'])
        tables_are('shop', ARRAY['items', 'orders', 'log', 'log_1'])
        views_are('shop', ARRAY['paid'])
        sequences_are('shop', ARRAY['items_id_seq'])
        columns_are('shop', 'items', ARRAY['id', 'title', 'price', 'n'])
        col_type_is('shop', 'items', 'title', 'character varying(40)', 'title')
        col_not_null('shop', 'items', 'title', 'title')
        col_default_is('shop', 'items', 'n', 1, 'n')
        col_is_pk('shop', 'items', 'id', 'id')
        col_is_unique('shop', 'items', 'title', 'title')
        col_has_check('shop', 'orders', 'id', 'id')
        fk_ok('shop', 'orders', 'item', 'shop', 'items', 'id')
        indexes_are('shop', 'items', ARRAY['items_pkey', 'items_title_key', 'by_title'])
        has_index('shop', 'items', 'by_title', 'lower((title)::text)', 'by_title')
        index_is_type('shop', 'items', 'by_title', 'btree')
        index_is_primary('shop', 'items', 'items_pkey')
        is_partition_of('shop', 'log_1', 'shop', 'log', 'log_1')
        enum_has_labels('shop', 'state', ARRAY['open', 'paid'])
        domain_type_is('shop', 'price', 'pg_catalog', 'numeric', 'price')
        types_are('shop', ARRAY['state', 'price'])
        has_cast('integer', 'bigint')
        has_operator('integer', '+', 'integer')
        has_language('plpgsql')""")


def test_routines_and_privileges() -> None:
    prove("""
        functions_are('shop', ARRAY['twice', 'keep'])
        has_function('shop', 'twice', ARRAY['integer'])
        function_returns('shop', 'twice', ARRAY['integer'], 'integer')
        function_lang_is('shop', 'keep', 'plpgsql'::name)
        volatility_is('shop', 'twice', ARRAY['integer'], 'immutable')
        is_strict('shop', 'twice'::name)
        trigger_is('shop', 'items', 'keep', 'shop', 'keep')
        policies_are('shop', 'items', ARRAY['positive'])
        policy_cmd_is('shop', 'items', 'positive'::name, 'select')
        table_owner_is('shop', 'items', current_user, 'owner')
        table_privs_are('shop', 'items', 'pg_monitor', ARRAY['SELECT'])
        function_privs_are('shop', 'twice', ARRAY['integer'], 'pg_monitor', ARRAY['EXECUTE'])
        is_superuser(current_user)""")


def test_failure_is_explained() -> None:
    report = "\n".join(sql("BEGIN; SELECT plan(1); SELECT results_eq('VALUES (1), (2)', 'VALUES (1), (3)'); ROLLBACK"))
    for part in ("not ok 1", "differ beginning at row 2", "have: (2)", "want: (3)"):
        assert part in report, report


def test_functions_as_tests() -> None:
    sql("""
        CREATE SCHEMA checks;
        CREATE FUNCTION checks.setup() RETURNS SETOF text LANGUAGE plpgsql AS
            $$BEGIN INSERT INTO shop.orders VALUES (1, 1, 'paid'); END$$;
        CREATE FUNCTION checks.test_paid() RETURNS SETOF text LANGUAGE sql AS $$SELECT is(count(*), 1::bigint) FROM shop.paid$$;
        CREATE FUNCTION checks.test_items() RETURNS SETOF text LANGUAGE sql AS $$SELECT isnt_empty('TABLE shop.items')$$""")
    assert "Tests=2," in run("pg_prove --runtests --schema checks")
    expect(sql("SELECT count(*) FROM shop.orders"), ["0"])
