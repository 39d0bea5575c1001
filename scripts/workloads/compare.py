#!/usr/bin/python3 -B
"""Compares the processor time that two binaries take for one of pgbench's transactions, in alternating pairs.

Usage: scripts/workloads/compare.py OLD NEW. ROUNDS, SECONDS_EACH, SCALE and CLIENTS apply as in scripts/bench.
"""

import os
import re
import sys
from functools import partial

import pgbench
import settings
import usage
from figures import Series
from processes import Node, cluster


def microseconds_each(script: str, node: Node) -> float:
    before = usage.cpu_seconds(node.pid)
    output = pgbench.drive(node.server, f"--builtin={script}")
    transactions = int(re.findall(r"actually processed: (\d+)", output)[0])
    return 1e6 * (usage.cpu_seconds(node.pid) - before) / transactions


def main(old_binary: str, new_binary: str) -> None:
    os.environ["PGSSLMODE"] = "disable"
    with cluster(old_binary, 1) as (old,), cluster(new_binary, 1) as (new,):
        for node in (old, new):
            pgbench.load(node.server)
        for script in ("select-only", "tpcb-like"):
            measure = partial(microseconds_each, script)
            # The first pair fills the caches. Each binary goes first in every other pair.
            pairs = [{node: measure(node) for node in (old, new)[:: (-1) ** at]} for at in range(settings.ROUNDS + 1)][1:]
            before, after = (Series([pair[node] for pair in pairs]) for node in (old, new))
            change = Series([100 * (ratio - 1) for ratio in after.over(before).rounds])
            print(f"{script}, µs a transaction: old {before}   new {after}   change in percent {change}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
