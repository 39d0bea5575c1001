"""Supabase's postgres-meta, the HTTP API behind its dashboard: changes a schema, describes it, and generates types."""

import os
from typing import Any

from program import PREFIX, USER, expect, http, start, url

NPM = ["@supabase/postgres-meta@0.99.0"]
ENVIRONMENT = {"PG_META_HOST": "127.0.0.1", "PG_META_PORT": "8080"}


def api(method: str, path: str, **body: object) -> Any:
    return http(method, f"http://127.0.0.1:8080/{path}", body or None)


def names(path: str) -> list[str]:
    return sorted(each["name"] for each in api("GET", path))


def table(name: str) -> dict[str, Any]:
    return next(each for each in api("GET", "tables?included_schemas=shop") if each["name"] == name)


def test_start() -> None:
    os.environ["PG_META_DB_URL"] = url()
    server = PREFIX / "node_modules/@supabase/postgres-meta/dist/server/server.js"
    start(["node", server], "http://127.0.0.1:8080/health")
    api("POST", "schemas", name="shop", owner=USER)
    expect(names("schemas"), ["public", "shop"])


def test_tables_and_columns() -> None:
    id = api("POST", "tables", schema="shop", name="item", comment="For sale")["id"]
    api("POST", "columns", table_id=id, name="id", type="int8", is_identity=True, is_primary_key=True)
    api("POST", "columns", table_id=id, name="title", type="text", is_unique=True, is_nullable=False)
    cost = api("POST", "columns", table_id=id, name="cost", type="int4", default_value=1, check="cost > 0")
    expect((cost["check"], cost["format"]), ("cost > 0", "int4"))
    api("PATCH", f"columns/{cost['id']}", name="price", type="numeric", comment="Net")
    api("PATCH", f"columns/{cost['id']}", check="price >= 0")
    api("PATCH", f"tables/{id}", name="items", rls_enabled=True)
    items = table("items")
    expect((items["comment"], items["rls_enabled"], items["primary_keys"][0]["name"]), ("For sale", True, "id"))
    columns = sorted((c["name"], c["format"], c["is_unique"], c["is_identity"], c["check"]) for c in items["columns"])
    expect(columns[:2], [("id", "int8", False, True, None), ("price", "numeric", False, False, "price >= 0::numeric")])
    expect(columns[2:], [("title", "text", True, False, None)])


def test_query_and_relationships() -> None:
    query = """
        CREATE TYPE shop.state AS ENUM ('open', 'paid');
        CREATE TABLE shop.orders (id serial PRIMARY KEY, item bigint REFERENCES shop.items, state shop.state);
        CREATE VIEW shop.paid AS SELECT id, item FROM shop.orders WHERE state = 'paid';
        CREATE MATERIALIZED VIEW shop.totals AS SELECT count(*) FROM shop.orders;
        INSERT INTO shop.items (title) VALUES ('tea') RETURNING id, title"""
    expect(api("POST", "query", query=query), [{"id": 1, "title": "tea"}])
    expect([each["target_table_name"] for each in table("orders")["relationships"]], ["items"])
    expect([(view["name"], view["is_updatable"]) for view in api("GET", "views")], [("paid", True)])
    expect(names("materialized-views"), ["totals"])
    expect([each["enums"] for each in api("GET", "types?included_schemas=shop")], [["open", "paid"]])


def test_indexes() -> None:
    keys = [each for each in api("GET", "indexes?included_schemas=shop") if each["is_primary"]]
    expect([(each["access_method"], each["index_attributes"][0]["attribute_name"]) for each in keys], [("btree", "id")] * 2)


def test_functions_and_triggers() -> None:
    api("POST", "functions", schema="shop", name="twice", args=["n int"], definition="SELECT 2 * n", return_type="int")
    function = {"schema": "shop", "definition": "BEGIN RETURN NEW; END", "language": "plpgsql"}
    api("POST", "functions", name="keep", return_type="trigger", **function)
    expect(names("functions?included_schemas=shop"), ["keep", "twice"])
    when = {"activation": "BEFORE", "events": ["INSERT", "UPDATE"], "orientation": "ROW"}
    made = api("POST", "triggers", name="t", schema="shop", table="items", function_schema="shop", function_name="keep", **when)
    expect(sorted(made["events"]), ["INSERT", "UPDATE"])
    expect(api("PATCH", f"triggers/{made['id']}", enabled_mode="DISABLED")["enabled_mode"], "DISABLED")


def test_roles_policies_and_privileges() -> None:
    api("POST", "query", query="DROP ROLE IF EXISTS suites_clerk")
    expect(api("POST", "roles", name="suites_clerk", connection_limit=5)["connection_limit"], 5)
    policy = api("POST", "policies", name="p", schema="shop", table="items", definition="id > 0", roles=["suites_clerk"])
    expect((policy["definition"], policy["roles"]), ("(id > 0)", ["suites_clerk"]))
    grant = {"relation_id": table("items")["id"], "grantee": "suites_clerk", "privilege_type": "SELECT"}
    (granted,) = http("POST", "http://127.0.0.1:8080/table-privileges", [grant])
    expect([each["privilege_type"] for each in granted["privileges"] if each["grantee"] == "suites_clerk"], ["SELECT"])
    columns = api("GET", "column-privileges?included_schemas=shop")
    expect(sum(any(each["grantee"] == "suites_clerk" for each in column["privileges"]) for column in columns), 3)


def test_publications() -> None:
    made = api("POST", "publications", name="changes", publish_insert=True, tables=["shop.items"])
    expect([each["name"] for each in made["tables"]], ["items"])


def test_extensions_and_settings() -> None:
    expect(api("POST", "extensions", name="citext")["schema"], "public")
    assert "pg_trgm" in names("extensions")
    assert "work_mem" in names("config")
    assert api("GET", "config/version")["max_connections"] > 0
    expect(names("foreign-tables"), [])


def test_generate_types() -> None:
    types = api("GET", "generators/typescript?included_schemas=shop")
    for part in ('state: "open" | "paid"', "price: number | null", 'referencedRelation: "items"', "twice:"):
        assert part in types, f"{part} is not in {types}"
    # The view inherits its table's foreign key.
    expect(types.count('foreignKeyName: "orders_item_fkey"'), 2)


def test_drop() -> None:
    api("DELETE", f"tables/{table('orders')['id']}?cascade=true")
    expect((names("tables?included_schemas=shop"), names("views")), (["items"], []))
