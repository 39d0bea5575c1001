"""A stale read, and its cure by a causal token. docs/guides/testing.md says how to run this.

A shop takes an order at node 1 and tells the warehouse, which reads at node 3. Cutting node 3 off turns a rare race
into a certain one.
"""

from collections.abc import Iterator

import psycopg
import pytest
from psycopg.rows import TupleRow
from shanghai_db import Database, Migrate

Connection = psycopg.Connection[TupleRow]

# If node 3 leads a range when it is cut off, a write must wait for an election.
pytestmark = pytest.mark.shanghai(nodes=3, settings={"unavailable_timeout": "30s"})


@pytest.fixture(scope="session")
def shanghai_migrate() -> Migrate:
    def migrate(url: str) -> None:
        with psycopg.connect(url) as connection:
            connection.execute("CREATE TABLE orders (id int PRIMARY KEY, item text)")

    return migrate


@pytest.fixture
def shop(shanghai_database: Database) -> Iterator[Connection]:
    with psycopg.connect(shanghai_database.url_at(1), autocommit=True) as connection:
        yield connection


@pytest.fixture
def warehouse(shanghai_database: Database) -> Iterator[Connection]:
    # Node 3 must know the new database before it is cut off.
    shanghai_database.cluster.catch_up()
    options = "-c consistency=causal"
    with psycopg.connect(shanghai_database.url_at(3), options=options, autocommit=True) as connection:
        yield connection


def place_order(shop: Connection) -> str:
    """Returns the token, which the shop sends along with its message."""
    shop.execute("INSERT INTO orders VALUES (1, 'carp')")
    token = shop.info.parameter_status("causal_token")
    assert token
    return token


def read_orders(warehouse: Connection, token: str | None = None) -> list[TupleRow]:
    if token:
        warehouse.execute("SELECT set_config('causal_token', %s, false)", [token])
    return warehouse.execute("SELECT item FROM orders").fetchall()


def test_without_the_token_the_order_is_missing(shanghai_database: Database, shop: Connection, warehouse: Connection) -> None:
    shanghai_database.cluster.partition(3)
    place_order(shop)

    assert read_orders(warehouse) == []


def test_with_the_token_the_read_fails_or_is_fresh(shanghai_database: Database, shop: Connection, warehouse: Connection) -> None:
    shanghai_database.cluster.partition(3)
    token = place_order(shop)

    with pytest.raises(psycopg.Error) as refusal:
        read_orders(warehouse, token)
    assert refusal.value.sqlstate == "58030"

    shanghai_database.cluster.heal()
    assert read_orders(warehouse, token) == [("carp",)]
