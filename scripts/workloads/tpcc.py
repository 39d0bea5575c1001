"""The five transactions of TPC-C. Derived from TPC-C: not a compliant result.

tpcc.lua holds the transactions and runs in sysbench. This file loads the data, reports the rates and
checks each database afterwards.
"""

import re
from collections import Counter
from pathlib import Path

import report
import settings
import sysbench
import tpcc_data
from figures import Figure, Series
from servers import HERE, Pair, Server, Session, database, load_files

TRANSACTIONS = ("new_order", "payment", "order_status", "delivery", "stock_level")
# A count that grows by one with each commit of the transaction.
EFFECTS = {"new_order": "SELECT count(*) FROM orders", "payment": "SELECT count(*) FROM history"}


def run(servers: Pair[Server]) -> None:
    warehouses = settings.WAREHOUSES

    def generate(directory: Path) -> None:
        tpcc_data.write(directory, warehouses)

    with database(servers, f"tpcc_{warehouses}", lambda empty: load_files(empty, "tpcc_load.sql", generate)) as loaded:
        before = [effects(server) for server in loaded]
        outputs = sysbench.rounds(loaded, str(HERE / "tpcc.lua"), f"--warehouses={warehouses}")
        sysbench.report_rates("TPC-C", outputs, is_headline=True)
        for name in TRANSACTIONS:
            if all(totals(output, "commits")[name] for each in outputs for output in each):
                seconds = Pair(*(Series([latency(output, name) for output in each]) for each in outputs))
                report.record(Figure(f"TPC-C: {name}", "s", seconds.shanghai, seconds.postgresql, is_detail=True))
        for server, initial, rounds in zip(loaded, before, outputs, strict=True):
            if problems := violated_conditions(server) + lost_commits(server, initial, "".join(rounds)):
                report.problem(f"TPC-C: consistency on {server.name}", f"VIOLATED: {'; '.join(problems)}")


def latency(output: str, transaction: str) -> float:
    return totals(output, "microseconds")[transaction] / totals(output, "commits")[transaction] / 1e6


def totals(output: str, figure: str) -> Counter[str]:
    """Sums a figure that each thread of tpcc.lua prints, by transaction."""
    sums: Counter[str] = Counter()
    for name, value in re.findall(rf"^total (\w+) .*?{figure}=(\d+)", output, re.MULTILINE):
        sums[name] += int(value)
    return sums


def effects(server: Server) -> dict[str, int]:
    session = Session(server)
    return {name: int(str(session.query(sql)[0][0])) for name, sql in EFFECTS.items()}


def lost_commits(server: Server, before: dict[str, int], output: str) -> list[str]:
    commits, after = totals(output, "commits"), effects(server)
    added = {name: after[name] - before[name] for name in EFFECTS}
    return [
        f"{commits[name]} commits of {name} added {added[name]} rows"
        for name in EFFECTS
        if commits[name] != added[name]
    ]


def violated_conditions(server: Server) -> list[str]:
    session = Session(server)
    conditions = re.findall(
        r"^-- (\d+)\. .*?\n(SELECT.*?);$", (HERE / "tpcc_conditions.sql").read_text(), re.MULTILINE | re.DOTALL
    )
    assert len(conditions) == 12, f"found {len(conditions)} conditions"
    violations = ((number, session.query(sql)) for number, sql in conditions)
    return [f"condition {number} at {rows[0]}" for number, rows in violations if rows]
