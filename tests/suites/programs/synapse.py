"""Synapse, the Matrix homeserver: two users talk in a room, search it, and find it again after a restart."""

import json
import subprocess
from pathlib import Path
from typing import Any

from program import (
    HOST,
    PASSWORD,
    PORT,
    USER,
    eventually,
    expect,
    http,
    run,
    sql,
    start,
    stop,
)

PIP = ["matrix-synapse==1.163.2", "psycopg2-binary==2.9.13"]

# Synapse asks for a database with the locale C.
DATABASE = "suites_synapse_c"
servers: list[subprocess.Popen[bytes]] = []
tokens: dict[str, str] = {}


def api(user: str, method: str, path: str, body: object = None) -> Any:
    headers = {"Authorization": f"Bearer {tokens[user]}"} if user else {}
    return http(method, f"http://127.0.0.1:8008/_matrix/client/v3/{path}", body, headers)


def start_server() -> None:
    servers.append(start("synapse_homeserver -c generated.yaml -c own.yaml", "http://127.0.0.1:8008/health"))


def room() -> str:
    return api("ada", "GET", "joined_rooms")["joined_rooms"][0]


def texts(events: list[dict[str, Any]]) -> list[str]:
    return [event["content"].get("body") for event in events if event["type"] == "m.room.message"]


def test_migrate() -> None:
    sql(f"DROP DATABASE IF EXISTS {DATABASE}; CREATE DATABASE {DATABASE} ENCODING 'UTF8' LOCALE 'C' TEMPLATE template0")
    run("synapse_homeserver --server-name localhost -c generated.yaml --generate-config --report-stats=no")
    login = {"host": HOST, "port": PORT, "user": USER, "password": PASSWORD, "dbname": DATABASE}
    listener = {"port": 8008, "bind_addresses": ["127.0.0.1"], "type": "http", "resources": [{"names": ["client"]}]}
    settings = {
        "database": {"name": "psycopg2", "args": login},
        "listeners": [listener],
        "log_config": None,
        "trusted_key_servers": [],
        "federation_domain_whitelist": [],
        "enable_registration": True,
        "enable_registration_without_verification": True,
        "rc_message": {"per_second": 1000, "burst_count": 1000},
    }
    Path("own.yaml").write_text(json.dumps(settings))
    start_server()


def test_register_and_join() -> None:
    for user in ("ada", "bob"):
        account = {"username": user, "password": "a test password", "auth": {"type": "m.login.dummy"}}
        tokens[user] = api("", "POST", "register", account)["access_token"]
    api("ada", "POST", "createRoom", {"name": "Tea", "invite": ["@bob:localhost"]})
    api("bob", "POST", f"join/{room()}", {})
    expect(sorted(api("bob", "GET", f"rooms/{room()}/joined_members")["joined"]), ["@ada:localhost", "@bob:localhost"])


def test_messages_arrive_in_order() -> None:
    since, sent = api("bob", "GET", "sync")["next_batch"], [f"message {n}" for n in range(8)] + ["zebras graze"]
    for n, text in enumerate(sent):
        last = api("ada", "PUT", f"rooms/{room()}/send/m.room.message/{n}", {"msgtype": "m.text", "body": text})
    news = api("bob", "GET", f"sync?since={since}")["rooms"]["join"][room()]
    expect((texts(news["timeline"]["events"]), news["unread_notifications"]["notification_count"]), (sent, 9))
    api("bob", "POST", f"rooms/{room()}/receipt/m.read/{last['event_id']}", {})
    expect(api("bob", "GET", "sync?timeout=1")["rooms"]["join"][room()]["unread_notifications"]["notification_count"], 0)


def test_search() -> None:
    found = api("bob", "POST", "search", {"search_categories": {"room_events": {"search_term": "zebra"}}})
    expect(texts([each["result"] for each in found["search_categories"]["room_events"]["results"]]), ["zebras graze"])
    users = eventually(lambda: api("ada", "POST", "user_directory/search", {"search_term": "bob"})["results"], "bob")
    expect([user["user_id"] for user in users], ["@bob:localhost"])


def test_one_time_keys_are_claimed_once() -> None:
    device = api("bob", "GET", "account/whoami")["device_id"]
    api("bob", "POST", "keys/upload", {"one_time_keys": {"curve25519:a": "first", "curve25519:b": "second"}})
    wanted = {"one_time_keys": {"@bob:localhost": {device: "curve25519"}}}
    claims = [api("ada", "POST", "keys/claim", wanted)["one_time_keys"] for _ in range(3)]
    expect(sorted(key for claim in claims[:2] for key in claim["@bob:localhost"][device].values()), ["first", "second"])
    expect(claims[2], {})


def test_background_updates_finish() -> None:
    eventually(lambda: sql("SELECT count(*) FROM background_updates", DATABASE) == ["0"], "the background updates")


def test_restart() -> None:
    stop(servers.pop())
    start_server()
    expect(texts(api("bob", "GET", f"rooms/{room()}/messages?dir=b&limit=2")["chunk"]), ["zebras graze", "message 7"])
    stop(servers.pop())
    sql(f"DROP DATABASE {DATABASE} WITH (FORCE)")
