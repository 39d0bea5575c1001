#!/usr/bin/python3 -B
"""Whether one node with its default memory ends each query of TPC-H at a large scale.

Each query runs once. No other server has the data, so the answers are not compared.
"""

import argparse
import re
import sys
import time
from pathlib import Path

import report
import settings
import tpch
import tpch_nodes
from processes import Node
from queries import Query
from servers import Session, StatementError

# QUERY_TIMEOUT is for scale 1, and grows with the rows.
TIMEOUT_SECONDS = settings.QUERY_TIMEOUT * max(settings.TPCH_LARGE_SCALE, 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    scale, started = settings.TPCH_LARGE_SCALE, time.perf_counter()
    title, asked = f"TPC-H {scale:g}", tpch.read_queries(scale)
    try:
        with tpch_nodes.loaded(parser.parse_args().binary, 1, scale) as (node,):
            report.line(f"{title}: start and load", f"{time.perf_counter() - started:8.1f} s")
            ended = sum(ends(f"{title}: {query.name}", node, query) for query in asked)
    except StatementError as error:
        print(f"tpch_large FAILED: {error}")
        return 1
    report.line(f"{title}: ended", f"{ended} of {len(asked)}   {report.bar('all', ended == len(asked))}")
    return 0 if ended == len(asked) else 1


def ends(name: str, node: Node, query: Query) -> bool:
    session, process = Session(node.server), Path(f"/proc/{node.process.pid}")
    session.query(f"SET statement_timeout = {round(TIMEOUT_SECONDS * 1000)}")
    # Resets the peak of resident memory.
    (process / "clear_refs").write_text("5")
    started = time.perf_counter()
    try:
        rows = session.execute(query.sql.encode()).ntuples
    except StatementError as error:
        report.line(name, f"FAILED after {time.perf_counter() - started:.1f} s: {error}")
        return False
    seconds = time.perf_counter() - started
    megabytes = int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0]) >> 10
    report.line(name, f"{seconds:8.1f} s   {rows:6} rows   the node's peak {megabytes:6} MB")
    return True


if __name__ == "__main__":
    sys.exit(main())
