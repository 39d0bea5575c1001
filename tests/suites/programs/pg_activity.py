"""pg_activity, a monitor for the terminal: shows running, waiting and blocking sessions, whichever node they are on."""

import csv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pexpect
import psycopg
from pgactivity.data import Data
from program import DATABASE, HOST, PORT, USER, eventually, expect, sql, url

PIP = ["pg-activity==3.6.2", "psycopg[binary]==3.3.11", "pexpect==4.9.0"]
ENVIRONMENT = {"TERM": "xterm"}

HOLDER, WAITER = "UPDATE stock SET n = 1", "UPDATE stock SET n = 2"


@contextmanager
def blocked_update() -> Iterator[tuple[psycopg.Connection, psycopg.Connection]]:
    with psycopg.connect(url(), autocommit=True) as holder, psycopg.connect(url(), autocommit=True) as waiter:
        holder.execute("BEGIN")
        holder.execute(HOLDER)
        waiter.pgconn.send_query(WAITER.encode())
        try:
            yield holder, waiter
        finally:
            holder.close()
            waiter.close()


def monitor() -> Data:
    return Data.pg_connect(host=HOST, port=int(PORT), user=USER, database=DATABASE)


def test_header() -> None:
    sql("CREATE TABLE stock (id int PRIMARY KEY, n int); INSERT INTO stock VALUES (1, 0)")
    with blocked_update():
        data = monitor()
        eventually(lambda: data.pg_get_server_information().waiting == 1, "one waiting session", 20)
        header = data.pg_get_server_information()
        expect(header.idle_in_transaction, 1)
        assert header.total_size > 0 and header.max_connections > 0, header


def test_waiting_and_blocking() -> None:
    with blocked_update():
        data = monitor()
        expect([each.query for each in eventually(data.pg_get_waiting, "a waiting session", 20)], [WAITER])
        expect([each.query for each in data.pg_get_blocking()], [HOLDER])


def test_terminate_the_blocker() -> None:
    with blocked_update() as (holder, waiter):
        expect(monitor().pg_terminate_backend(holder.info.backend_pid), True)
        expect(waiter.pgconn.get_result().command_status, b"UPDATE 1")


def test_screens() -> None:
    with blocked_update():
        options = [url(), "--output=seen.csv"]
        screen = pexpect.spawn("pg_activity", options, dimensions=(50, 250), timeout=60)
        for key, title, query in (("1", "RUNNING", WAITER), ("2", "WAITING", WAITER), ("3", "BLOCKING", HOLDER)):
            screen.send(key)
            screen.expect_exact(f"{title} QUERIES")
            screen.expect_exact(query)
        screen.send("q")
        screen.expect(pexpect.EOF)
        expect(screen.wait(), 0)
    rows = csv.DictReader(Path("seen.csv").read_text().splitlines(), delimiter=";")
    assert {HOLDER, WAITER} <= {row["query"] for row in rows}
