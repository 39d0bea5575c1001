"""Calls to other nodes that the shop's queries make at a node that leads none of their ranges."""

import re

import queries
import report
import settings
import shop
from processes import transfer_leaders
from servers import Pair, Server, Session
from shop_data import Shop

# A read of a table takes one call for an index and one for the rows, for each of a few batches of growing size.
CALLS_PER_READ_MAX = 8
EXECUTIONS = 5


def run(servers: Pair[Server]) -> None:
    """`servers.shanghai` is one node of three."""
    data = Shop(settings.SHOP_ROWS)
    with shop.shop_database(servers, data) as loaded:
        session = Session(loaded.shanghai)
        worst = 0.0
        for query in filter(lambda each: each.few_rows, queries.read("shop_queries.sql")):
            transfer_leaders(session, to_this_node=False)
            measurement = queries.Measurement(loaded, query, data.parameters(), prepared=False)
            measurement.run(1)
            calls, reads, keys = max(counts(session, measurement.draw().text.decode()) for _ in range(EXECUTIONS))
            report.line(f"remote: {query.name}", f"{calls:4} calls for {reads} reads of {keys} keys")
            worst = max(worst, calls / reads)
    name = "The most calls to other nodes for one read in a plan, at a node that leads no range"
    report.value(name, "calls", [worst], at_most=CALLS_PER_READ_MAX)


def counts(session: Session, sql: str) -> tuple[int, int, int]:
    """The calls to other nodes, the reads of tables in the plan, and the keys that they read."""
    plan = "\n".join(str(row[0]) for row in session.query(f"EXPLAIN (ANALYZE) {sql}"))
    keys = [int(count) for count in re.findall(r"Store: keys=(\d+)", plan)]
    return sum(int(count) for count in re.findall(r" remote=(\d+)", plan)), len(keys), sum(keys)
