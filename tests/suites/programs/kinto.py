"""Kinto, a JSON store with synchronization: filters, pages, permissions, conflicts, and changes since a timestamp."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from program import expect, http, run, start, url

PIP = ["kinto[postgresql]==26.5.0", "psycopg2-binary==2.9.13"]

ROOT = "http://127.0.0.1:8888/v1"
BOOKS = "buckets/shop/collections/books/records"
BACKENDS = "".join(
    f"kinto.{kind}_backend = kinto.core.{kind}.postgresql\nkinto.{kind}_url = {url('postgresql+psycopg2').replace('%', '%%')}\n"
    for kind in ("storage", "cache", "permission")
)
SETTINGS = f"""
[server:main]
use = egg:waitress#main
listen = 127.0.0.1:8888

[app:main]
use = egg:kinto
{BACKENDS}
kinto.includes = kinto.plugins.accounts kinto.plugins.history
kinto.userid_hmac_secret = a secret that is only for this test
kinto.account_create_principals = system.Everyone
kinto.bucket_create_principals = account:ada
multiauth.policies = account
multiauth.policy.account.use = kinto.plugins.accounts.authentication.AccountsAuthenticationPolicy
"""


def login(user: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:test-password".encode()).decode()}


def api(method: str, path: str, body: object = None, user: str = "ada") -> Any:
    return http(method, f"{ROOT}/{path}", body, login(user))["data"]


def ids(query: str, user: str = "ada") -> list[str]:
    return [book["id"] for book in api("GET", f"{BOOKS}?{query}", user=user)]


def test_migrate() -> None:
    Path("kinto.ini").write_text(SETTINGS)
    for _ in range(2):
        run("kinto migrate --ini kinto.ini")
    start("kinto start --ini kinto.ini", f"{ROOT}/")
    health = http("GET", f"{ROOT}/__heartbeat__")
    expect([health[kind] for kind in ("storage", "cache", "permission")], [True] * 3)


def test_create_in_a_batch() -> None:
    for user in ("ada", "bob"):
        http("PUT", f"{ROOT}/accounts/{user}", {"data": {"password": "test-password"}})
    api("PUT", "buckets/shop")
    api("PUT", "buckets/shop/collections/books")
    books = [{"title": f"Book {n}", "pages": 5**n, "tags": ["all", f"t{n % 3}"], "by": {"name": "AB"[n % 2]}} for n in range(6)]
    requests = [{"method": "PUT", "path": f"/{BOOKS}/b{n}", "body": {"data": book}} for n, book in enumerate(books)]
    answers = http("POST", f"{ROOT}/batch", {"requests": requests}, login("ada"))["responses"]
    expect([answer["status"] for answer in answers], [201] * 6)


def test_filters() -> None:
    expect(ids("min_pages=25&by.name=B&_sort=-pages"), ["b5", "b3"])
    expect(ids('contains_any_tags=["t0","t2"]&_sort=title'), ["b0", "b2", "b3", "b5"])
    expect(ids('contains_tags=["all","t1"]&exclude_pages=5,25'), ["b4"])
    expect(ids("like_title=*OK%202&has_price=false"), ["b2"])


def test_pages() -> None:
    pages, address = [], f"{ROOT}/{BOOKS}?_sort=by.name,-pages&_limit=4"
    while address and len(pages) < 3:
        with urlopen(Request(address, headers=login("ada"))) as answer:
            pages.append([book["id"] for book in json.load(answer)["data"]])
            address = answer.headers["Next-Page"]
    expect(pages, [["b4", "b2", "b0", "b5"], ["b3", "b1"]])


def test_share_with_a_group() -> None:
    api("PUT", "buckets/shop/groups/readers", {"data": {"members": ["account:bob"]}})
    for book in ("b1", "b4"):
        api("PATCH", f"{BOOKS}/{book}", {"permissions": {"read": ["/buckets/shop/groups/readers"]}})
    expect(ids("_sort=id", "bob"), ["b1", "b4"])


def test_changes_since_a_timestamp() -> None:
    since = api("GET", BOOKS)[0]["last_modified"]
    api("PATCH", f"{BOOKS}/b0", {"data": {"pages": 7}})
    api("DELETE", f"{BOOKS}/b2")
    expect([(each["id"], each.get("deleted")) for each in api("GET", f"{BOOKS}?_since={since}")], [("b2", True), ("b0", None)])
    history = api("GET", "buckets/shop/history?record_id=b0")
    expect([(each["action"], each["target"]["data"]["pages"]) for each in history], [("update", 7), ("create", 1)])


def test_stale_write_is_refused() -> None:
    def status(headers: dict[str, str]) -> int:
        try:
            http("PUT", f"{ROOT}/{BOOKS}/b3", {"data": {"title": "New"}}, headers)
        except HTTPError as error:
            return error.code
        return 200

    version = api("GET", f"{BOOKS}/b3")["last_modified"]
    expect([status(login("ada") | {"If-Match": f'"{version}"'}) for _ in range(2)], [200, 412])


def test_concurrent_writers() -> None:
    def fill(name: str) -> list[int]:
        api("PUT", f"buckets/{name}/collections/numbers")
        for n in range(5):
            api("POST", f"buckets/{name}/collections/numbers/records", {"data": {"n": n}})
        return [each["n"] for each in api("GET", f"buckets/{name}/collections/numbers/records")]

    for name in "xyz":
        api("PUT", f"buckets/{name}")
    with ThreadPoolExecutor(3) as pool:
        expect(list(pool.map(fill, "xyz")), [[4, 3, 2, 1, 0]] * 3)


def test_delete_bucket() -> None:
    api("DELETE", "buckets/shop")
    api("PUT", "buckets/shop")
    expect(api("GET", "buckets/shop/collections"), [])
