"""The queries that a web shop sends, and how their time changes with ten times the rows."""

import time
from collections.abc import Mapping
from contextlib import AbstractContextManager

import queries
import report
import settings
from servers import Pair, Server, Session, database, load_files
from shop_data import Shop

PROTOCOLS = {"prepared": True, "text": False}
COUNT = queries.Query("count(*)", "SELECT count(*) FROM order_items")
INDEXES = {"integers": "order_items (product_id, quantity)", "text": "orders (reference)"}
BULK_RATIO_MAX = 2.5
GROWTH_MAX = 2.0
# Time ratios: the geometric mean, and the worst query.
BARS = (1.0, 3.0)
GROWN_MEAN_MAX = 1.3


def run(servers: Pair[Server]) -> bool:
    shop = Shop(settings.SHOP_ROWS)
    asked = queries.read("shop_queries.sql")
    right = True
    with shop_database(servers, shop) as loaded:
        for protocol, prepared in PROTOCOLS.items():
            title = f"shop, {protocol}"
            seconds = queries.measure(title, loaded, asked, shop.parameters(), prepared)
            queries.summarize(title, seconds, len(asked), total=False, bars=BARS)
            right &= len(seconds) == len(asked)
        report.duration(
            "shop: count(*)", queries.Measurement(loaded, COUNT, {}, prepared=False).best_round(), BULK_RATIO_MAX
        )
        for kind, columns in INDEXES.items():
            rounds = [[create_index(server, columns) for server in loaded] for _ in range(settings.ROUNDS)]
            report.duration(f"shop: CREATE INDEX on {kind}", Pair(*map(min, zip(*rounds, strict=True))), BULK_RATIO_MAX)
    return right


def run_growth(servers: Pair[Server]) -> bool:
    small, large = Shop(settings.SHOP_ROWS), Shop(settings.SHOP_ROWS * 10)
    asked = [query for query in queries.read("shop_queries.sql") if query.few_rows]
    right = True
    with shop_database(servers, small) as small_loaded, shop_database(servers, large) as large_loaded:
        for protocol, prepared in PROTOCOLS.items():
            before = queries.measure(f"1x rows, {protocol}", small_loaded, asked, small.parameters(), prepared)
            after = queries.measure(f"10x rows, {protocol}", large_loaded, asked, large.parameters(), prepared)
            queries.summarize(f"10x rows, {protocol}", after, len(asked), total=False, bars=(GROWN_MEAN_MAX, None))
            report_growth(f"growth, {protocol}", before, after)
            right &= len(before) == len(after) == len(asked)
    return right


def shop_database(servers: Pair[Server], shop: Shop) -> AbstractContextManager[Pair[Server]]:
    return database(servers, f"shop_{shop.rows}", lambda empty: load_files(empty, "shop_load.sql", shop.write))


def create_index(server: Server, columns: str) -> float:
    session = Session(server)
    start = time.perf_counter()
    session.query(f"CREATE INDEX measured ON {columns}")
    seconds = time.perf_counter() - start
    session.query("DROP INDEX measured")
    return seconds


def report_growth(title: str, before: Mapping[str, Pair[float]], after: Mapping[str, Pair[float]]) -> None:
    """Each server's time at ten times the rows, as a multiple of its own time before."""
    for name in filter(after.__contains__, before):
        growth = Pair(*(new / old for old, new in zip(before[name], after[name], strict=True)))
        verdict = report.bar(f"at most {GROWTH_MAX}", growth.shanghai <= GROWTH_MAX)
        report.line(f"{title}: {name}, times", f"{report.figures(growth, 2)}   {verdict}")
