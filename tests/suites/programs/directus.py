"""Directus, a headless CMS: defines collections and a relation, and keeps items in them through its REST API."""

import json
import os
import shutil
from typing import Any
from urllib.parse import quote

from program import PREFIX, expect, http, run, start, url

NPM = ["directus@12.4.0", "isolated-vm@7.0.2"]
ENVIRONMENT = {
    "DB_CLIENT": "pg",
    "HOST": "127.0.0.1",
    "SECRET": "a secret that is only for this test",
    "ADMIN_EMAIL": "ada@example.com",
    "ADMIN_PASSWORD": "a test password",
    "ADMIN_TOKEN": "test-token",
    "TELEMETRY": "false",
    "PRESSURE_LIMITER_ENABLED": "false",
}

KEY = {"field": "id", "type": "integer", "schema": {"is_primary_key": True, "has_auto_increment": True}}


def api(method: str, path: str, body: object = None) -> Any:
    answer = http(method, f"http://127.0.0.1:8055/{path}", body, {"Authorization": "Bearer test-token"})
    return answer and answer["data"]


def titles(query: str) -> list[str]:
    return [book["title"] for book in api("GET", f"items/books?{query}")]


def test_migrate() -> None:
    # Directus pins a version of its JavaScript sandbox that must be compiled. Without it, Node.js finds the prebuilt one.
    for pinned in PREFIX.glob("node_modules/@directus/*/node_modules/isolated-vm"):
        shutil.rmtree(pinned)
    os.environ["DB_CONNECTION_STRING"] = url()
    for directory in ("uploads", "extensions"):
        os.mkdir(directory)
    # The command `directus` would look for a newer version first.
    cli = ["node", PREFIX / "node_modules/@directus/api/dist/cli/run.js"]
    run([*cli, "bootstrap"])
    start([*cli, "start"], "http://127.0.0.1:8055/server/ping")
    assert api("POST", "auth/login", {"email": "ada@example.com", "password": "a test password"})["access_token"]


def test_define_collections() -> None:
    types = {"title": "string", "pages": "integer", "extra": "json", "author": "integer"}
    for name, fields in (("authors", {"name": "string"}), ("books", types)):
        definitions = [KEY, *({"field": field, "type": type, "meta": {}} for field, type in fields.items())]
        api("POST", "collections", {"collection": name, "schema": {}, "meta": {}, "fields": definitions})
    relation = {"collection": "books", "field": "author", "related_collection": "authors"}
    api("POST", "relations", relation | {"schema": {"on_delete": "CASCADE"}})
    api("PATCH", "fields/books/title", {"type": "string", "schema": {"is_unique": True, "max_length": 80}})
    title = api("GET", "fields/books/title")["schema"]
    expect((title["is_unique"], title["max_length"]), (True, 80))
    expect(api("GET", "relations/books/author")["schema"]["on_delete"], "CASCADE")


def test_items() -> None:
    api("POST", "items/authors", [{"name": "Ada"}, {"name": "Bob"}])
    api("POST", "items/books", [{"title": f"Book {n}", "pages": 10 * n, "author": n % 2 + 1, "extra": [n]} for n in range(6)])
    by_bob = quote(json.dumps({"author": {"name": {"_icontains": "bob"}}}))
    expect(titles(f"filter={by_bob}&sort=-pages&limit=2"), ["Book 5", "Book 3"])
    expect(titles("search=k%204"), ["Book 4"])
    expect(api("GET", "items/books/3?fields=extra,author.name"), {"extra": [2], "author": {"name": "Ada"}})
    sums = api("GET", "items/books?aggregate[sum]=pages&groupBy=author&sort=author")
    expect([int(group["sum"]["pages"]) for group in sums], [60, 90])


def test_revisions_and_delete() -> None:
    api("PATCH", "items/books/1", {"pages": 7})
    revisions = api("GET", "revisions?filter[collection][_eq]=books&filter[item][_eq]=1&sort=id")
    expect([revision["delta"]["pages"] for revision in revisions], [0, 7])
    api("DELETE", "items/authors/2")
    expect(titles(""), ["Book 0", "Book 2", "Book 4"])


def test_snapshot_of_the_schema() -> None:
    snapshot = api("GET", "schema/snapshot")
    expect([collection["collection"] for collection in snapshot["collections"]], ["authors", "books"])
    expect(sorted(field["field"] for field in snapshot["fields"]), ["author", "extra", "name", "pages", "title"])
    expect([relation["related_collection"] for relation in snapshot["relations"]], ["authors"])
