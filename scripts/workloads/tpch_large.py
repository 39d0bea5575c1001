"""Whether one node with its default memory ends each query of TPC-H at a large scale.

Each query runs once. No other server has the data, so the answers are not compared.
"""

import time

import report
import settings
import tpch
import tpch_nodes
import usage
from figures import Figure, Series
from processes import Node, Programs
from queries import Query
from servers import Session, StatementError

# QUERY_TIMEOUT is for scale 1, and grows with the rows.
TIMEOUT_SECONDS = settings.QUERY_TIMEOUT * max(settings.TPCH_LARGE_SCALE, 1)


def run(programs: Programs) -> None:
    scale, started = settings.TPCH_LARGE_SCALE, time.perf_counter()
    title, asked = f"TPC-H at scale {scale:g}", tpch.read_queries(scale)
    with tpch_nodes.loaded(programs.binary, 1, scale) as (node,):
        report.value(f"{title}: start and load", "s", [time.perf_counter() - started])
        costs = [cost for query in asked if (cost := measure(f"{title}: {query.name}", node, query))]
    if costs:
        report.value(f"{title}: total of {len(costs)} queries", "s", [sum(seconds for seconds, _ in costs)])
        report.value("The node's peak memory", "MB", [max(megabytes for _, megabytes in costs)])


def measure(name: str, node: Node, query: Query) -> tuple[float, float] | None:
    """Its seconds and the node's peak in megabytes. None if it fails."""
    session = Session(node.server)
    session.query(f"SET statement_timeout = {round(TIMEOUT_SECONDS * 1000)}")
    usage.reset_peak(node.pid)
    started = time.perf_counter()
    try:
        session.execute(query.sql.encode())
    except StatementError as error:
        report.problem(name, f"FAILED after {time.perf_counter() - started:.1f} s: {error}")
        return None
    seconds, megabytes = time.perf_counter() - started, usage.megabytes(node.pid, "VmHWM")
    report.record(Figure(name, "s", Series([seconds]), is_detail=True))
    report.record(Figure(f"{name}, the node's peak", "MB", Series([megabytes]), is_detail=True))
    return seconds, megabytes
