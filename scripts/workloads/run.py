#!/usr/bin/python3 -B
"""Runs one workload against a running PostgreSQL and a running Shanghai, and prints the ratios.

scripts/bench starts both servers and calls this. The environment sets the sizes, which
docs/performance.md lists. The exit status is 1 if a statement fails or times out, or if the answers
differ. A missed bar is printed, but does not change the exit status.
"""

import argparse
import importlib
import signal
import sys
from collections.abc import Callable

import applications
import calls
import catalogs
import events
import mixed
import overload
import shop
import size
import sysbench
import tpcc
import tpch
from servers import Pair, Server, StatementError

WORKLOADS: dict[str, Callable[[Pair[Server]], bool]] = {
    "sysbench": sysbench.run,
    "tpcc": tpcc.run,
    "tpch": tpch.run,
    "events": events.run,
    "mixed": mixed.run,
    "shop": shop.run,
    "growth": shop.run_growth,
    "applications": applications.run,
    "calls": calls.run,
    "catalogs": catalogs.run,
    "overload": overload.run,
    "size": size.run,
    "vectors": lambda servers: importlib.import_module("vectors").run(servers),  # only it needs NumPy
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("postgresql", help="a connection string")
    parser.add_argument("shanghai", help="a connection string")
    arguments = parser.parse_args()
    # Python's own handler would wait until libpq returns.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    servers = Pair(Server("postgresql", arguments.postgresql), Server("shanghai", arguments.shanghai))
    try:
        return 0 if WORKLOADS[arguments.workload](servers) else 1
    except StatementError as error:
        print(f"{arguments.workload} FAILED: {error}")
        return 1


if __name__ == "__main__":
    sys.exit(main())
