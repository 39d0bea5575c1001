"""The queries that a web shop sends, and how their time changes with ten times the rows."""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from functools import partial

import queries
import report
import rounds
import settings
from figures import Figure, Series, combined
from servers import Pair, Server, Session, database, load_files
from shop_data import Shop

PROTOCOLS = {"prepared": True, "as text": False}
COUNT = queries.Query("count(*)", "SELECT count(*) FROM order_items")
INDEXES = {"integers": "order_items (product_id, quantity)", "text": "orders (reference)"}
BULK_RATIO_MAX = 2.5
GROWTH_MAX = 2.0
# Time ratios: the geometric mean, and the worst query.
GOALS = (1.0, 3.0)
GROWN_MEAN_MAX = 1.3


def run(servers: Pair[Server]) -> None:
    shop = Shop(settings.SHOP_ROWS)
    asked = queries.read("shop_queries.sql")
    with shop_database(servers, shop) as loaded:
        for protocol, prepared in PROTOCOLS.items():
            title = f"Web shop, {protocol}"
            times = queries.measure(title, loaded, asked, shop.parameters(), prepared)
            report.summary(title, times, goals=GOALS, headlines=["all", "worst"] if prepared else ["all"])
        count = queries.Measurement(loaded, COUNT, {}, prepared=False).series()
        report.duration("Web shop: `count(*)`", count, BULK_RATIO_MAX)
        for kind, columns in INDEXES.items():
            seconds = rounds.on_both(loaded, partial(create_index, columns))
            report.duration(f"Web shop: CREATE INDEX on {kind}", seconds, BULK_RATIO_MAX)


def run_growth(servers: Pair[Server]) -> None:
    small, large = Shop(settings.SHOP_ROWS), Shop(settings.SHOP_ROWS * 10)
    asked = [query for query in queries.read("shop_queries.sql") if query.few_rows]
    with shop_database(servers, small) as small_loaded, shop_database(servers, large) as large_loaded:
        for protocol, prepared in PROTOCOLS.items():
            title = f"Web shop with ten times the rows, {protocol}"
            before = queries.measure(f"Web shop, {protocol}", small_loaded, asked, small.parameters(), prepared)
            after = queries.measure(title, large_loaded, asked, large.parameters(), prepared)
            report.summary(title, after, goals=(GROWN_MEAN_MAX, None), headlines=["worst"] if prepared else [])
            report_growth(protocol, before, after)


def shop_database(servers: Pair[Server], shop: Shop) -> AbstractContextManager[Pair[Server]]:
    return database(servers, f"shop_{shop.rows}", lambda empty: load_files(empty, "shop_load.sql", shop.write))


def create_index(columns: str, server: Server) -> float:
    session = Session(server)
    seconds = rounds.seconds_of(partial(session.query, f"CREATE INDEX measured ON {columns}"))
    session.query("DROP INDEX measured")
    return seconds


def report_growth(protocol: str, before: Mapping[str, Figure], after: Mapping[str, Figure]) -> None:
    """Each server's time at ten times the rows, as a multiple of its own time before."""
    growths: Pair[list[Series]] = Pair([], [])
    for name in filter(after.__contains__, before):
        old, new = before[name], after[name]
        assert old.baseline and new.baseline, f"{name} has no times of PostgreSQL"
        growths.shanghai.append(new.values.over(old.values))
        growths.postgresql.append(new.baseline.over(old.baseline))
        report.line(f"Growth, {protocol}: {name}", f"Shanghai {growths.shanghai[-1]}   PostgreSQL {growths.postgresql[-1]}")
    if not growths.shanghai:
        return
    counts = Pair(*(combined(each, lambda factors: sum(one > GROWTH_MAX for one in factors)) for each in growths))
    name = f"Queries that take over twice as long with ten times the rows, {protocol}"
    report.value(name, "queries", counts.shanghai.rounds, at_most=0)
    report.value(name, "queries", counts.postgresql.rounds, "PostgreSQL")
