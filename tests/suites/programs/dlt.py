"""dlt, a data loader: infers and evolves a schema, merges, keeps history, and resumes from state in the database."""

from decimal import Decimal
from tempfile import mkdtemp
from typing import Any

import dlt
from program import expect, sql, url

# dlt passes an argument that the newest sqlglot does not take.
PIP = ["dlt[postgres]==1.31.0", "psycopg2-binary==2.9.13", "sqlglot==28.0.0"]
ENVIRONMENT = {"RUNTIME__DLTHUB_TELEMETRY": "false"}


def pipeline() -> dlt.Pipeline:
    """It has no local state, so it must restore its schema and its cursors from the database."""
    return dlt.pipeline("shop", pipelines_dir=mkdtemp(), destination=dlt.destinations.postgres(url()), dataset_name="shop")


def merge_orders(*orders: dict[str, Any]) -> None:
    pipeline().run(orders, table_name="orders", write_disposition="merge", primary_key="id")


def test_nested_data_becomes_tables() -> None:
    order = {"at": "2020-02-03T04:05:06+01:00", "buyer": {"name": "O'Hara \\ ☕"}, "items": [{"sku": "tea"}, {"sku": "cup"}]}
    merge_orders(*({"id": n, "total": Decimal("1.25") * n, **order} for n in range(1, 5)))
    expect(sql("SELECT sum(total), min(buyer__name) FROM shop.orders"), ["12.500000000|O'Hara \\ ☕"])
    expect(sql("SELECT DISTINCT at AT TIME ZONE 'UTC' FROM shop.orders"), ["2020-02-03 03:05:06"])
    expect(sql("SELECT sku, count(*) FROM shop.orders__items GROUP BY 1 ORDER BY 1"), ["cup|4", "tea|4"])


def test_merge_with_a_new_column() -> None:
    merge_orders({"id": 2, "gift": True, "items": [{"sku": "pot"}]}, {"id": 5, "gift": False})
    expect(sql("SELECT id, gift FROM shop.orders ORDER BY id"), ["1|", "2|t", "3|", "4|", "5|f"])
    expect(sql("SELECT sku, count(*) FROM shop.orders__items GROUP BY 1 ORDER BY 1"), ["cup|3", "pot|1", "tea|3"])


def test_incremental_load_by_copy() -> None:
    for count in (3000, 5000):
        events = dlt.resource([{"n": n} for n in range(count)], name="events", incremental=dlt.sources.incremental("n"))
        pipeline().run(events, loader_file_format="csv")
    expect(sql("SELECT count(*), min(n) FROM shop.events GROUP BY _dlt_load_id ORDER BY 2"), ["3000|0", "2000|3000"])


def test_upsert() -> None:
    disposition = {"disposition": "merge", "strategy": "upsert"}
    for stock in ({"tea": 1, "cup": 2}, {"tea": 5, "pot": 3}):
        rows = [{"sku": sku, "units": units} for sku, units in stock.items()]
        pipeline().run(rows, table_name="stock", write_disposition=disposition, primary_key="sku")
    expect(sql("SELECT sku, units FROM shop.stock ORDER BY 1"), ["cup|2", "pot|3", "tea|5"])


def test_history_of_a_dimension() -> None:
    for city in ("Oslo", "Rome"):
        rows = [{"name": "Ada", "city": city}, {"name": "Bob", "city": "Bern"}]
        pipeline().run(rows, table_name="buyers", write_disposition={"disposition": "merge", "strategy": "scd2"})
    history = sql("SELECT name, city, _dlt_valid_to IS NULL FROM shop.buyers ORDER BY name, _dlt_valid_from")
    expect(history, ["Ada|Oslo|f", "Ada|Rome|t", "Bob|Bern|t"])


def test_replace_by_swapping_tables() -> None:
    dlt.config["destination.replace_strategy"] = "staging-optimized"
    for prices in ([1, 2, 3], [8, 9]):
        pipeline().run([{"price": price} for price in prices], table_name="prices", write_disposition="replace")
    expect(sql("SELECT price FROM shop.prices ORDER BY 1"), ["8", "9"])


def test_read_the_dataset() -> None:
    dataset = pipeline().dataset()
    expect(dataset.table("events").select("n").order_by("n", "desc").limit(2).fetchall(), [(4999,), (4998,)])
    expect(dict(dataset.row_counts(table_names=["orders", "_dlt_loads"]).fetchall()), {"orders": 5, "_dlt_loads": 10})
