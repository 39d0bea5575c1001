#!/usr/bin/python3 -B
"""Runs one workload against a running PostgreSQL and a running Shanghai, and prints the ratios.

It saves and publishes nothing: scripts/bench does that, on servers of its own. The environment sets the sizes, which
docs/performance.md lists. The exit status is 1 if a statement fails or times out, or if the answers
differ. A missed goal is printed, but does not change the exit status.
"""

import argparse
import signal
import sys

import report
from parts import WORKLOADS
from servers import Pair, Server, StatementError


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("postgresql", help="a connection string")
    parser.add_argument("shanghai", help="a connection string")
    arguments = parser.parse_args()
    # Python's own handler would wait until libpq returns.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    servers = Pair(Server("postgresql", arguments.postgresql), Server("shanghai", arguments.shanghai))
    with report.collecting() as outcome:
        try:
            WORKLOADS[arguments.workload](servers)
        except StatementError as error:
            report.problem(arguments.workload, f"FAILED: {error}")
    return 1 if outcome.problems else 0


if __name__ == "__main__":
    sys.exit(main())
