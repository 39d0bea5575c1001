#!/usr/bin/python3 -B
"""How three nodes share the CPU time of TPC-H's queries, and how much more they need than one node.

One client asks the first node. The single node and the cluster take turns, because the machine's speed drifts, and their
answers are compared. Of the warm rounds, the one with the least CPU time counts.
"""

import argparse
import os
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import report
import settings
import tpch
import tpch_nodes
from processes import SETTLE_SECONDS, Node
from queries import Query
from servers import Rows, Session, StatementError

NODES = 3
SHARE_MAX = 0.5
TOTAL_RATIO_MAX = 1.5
WARM_UP_ROUNDS = 2
# Of a core. A node that uses more without a client is still compacting or catching up.
IDLE_SHARE_MAX = 0.1


@dataclass(frozen=True)
class Round:
    answers: dict[str, Rows]
    # By query, and then by node.
    cpu_seconds: dict[str, list[float]]
    seconds: float

    def by_node(self) -> list[float]:
        return [sum(each) for each in zip(*self.cpu_seconds.values(), strict=True)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    binary = parser.parse_args().binary
    asked = tpch.read_queries(settings.TPCH_SCALE)
    try:
        alone, together = rounds(binary, asked)
    except StatementError as error:
        print(f"tpch_cluster FAILED: {error}")
        return 1
    title = f"TPC-H {settings.TPCH_SCALE:g}, three nodes"
    compare(title, *(min(each[WARM_UP_ROUNDS:], key=lambda one: sum(one.by_node())) for each in (alone, together)))
    expected = alone[0].answers
    differing = [name for name in expected if any(each.answers[name] != expected[name] for each in alone + together)]
    report.line(f"{title}: different answers", f"{differing}   {report.bar('none', not differing)}")
    return 1 if differing else 0


def rounds(binary: str, asked: Sequence[Query]) -> tuple[list[Round], list[Round]]:
    scale = settings.TPCH_SCALE
    with tpch_nodes.loaded(binary, 1, scale) as one, tpch_nodes.loaded(binary, NODES, scale) as three:
        wait_until_idle(one + three)
        pairs = [(run_round(one, asked), run_round(three, asked)) for _ in range(WARM_UP_ROUNDS + settings.ROUNDS)]
    return [alone for alone, _ in pairs], [together for _, together in pairs]


def wait_until_idle(nodes: Sequence[Node]) -> None:
    for _ in range(SETTLE_SECONDS):
        before = cpu_seconds(nodes)
        time.sleep(1)
        if max(cpu_seconds_since(before, nodes)) <= IDLE_SHARE_MAX:
            return
    report.line("tpch_cluster", f"the nodes are still busy after {SETTLE_SECONDS} s, which adds to their CPU time")


def run_round(nodes: Sequence[Node], asked: Sequence[Query]) -> Round:
    session, started = Session(nodes[0].server), time.perf_counter()
    answers, used = {}, {}
    for query in asked:
        before = cpu_seconds(nodes)
        try:
            answers[query.name] = session.query(query.sql)
        except StatementError as error:
            raise StatementError(f"{query.name} on {len(nodes)}", str(error)) from error
        used[query.name] = cpu_seconds_since(before, nodes)
    return Round(answers, used, time.perf_counter() - started)


def cpu_seconds(nodes: Sequence[Node]) -> list[float]:
    # After the program's name, utime and stime are the twelfth and thirteenth fields: proc_pid_stat(5).
    fields = (Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split() for node in nodes)
    return [(int(each[11]) + int(each[12])) / os.sysconf("SC_CLK_TCK") for each in fields]


def cpu_seconds_since(before: Sequence[float], nodes: Sequence[Node]) -> list[float]:
    return [now - then for now, then in zip(cpu_seconds(nodes), before, strict=True)]


def compare(title: str, alone: Round, together: Round) -> None:
    def figures(one: Sequence[float], three: Sequence[float]) -> str:
        return f"one node {one[0]:6.2f}   three " + " ".join(f"{each:6.2f}" for each in three)

    for name, used in alone.cpu_seconds.items():
        report.line(f"{title}: {name}, CPU s", figures(used, together.cpu_seconds[name]))
    one, three = alone.by_node(), together.by_node()
    report.line(f"{title}: all, CPU s", figures(one, three))
    report.line(f"{title}: all, elapsed s", figures([alone.seconds], [together.seconds]))
    if not (sum(one) and sum(three)):
        return
    share, ratio = max(three) / sum(three), sum(three) / sum(one)
    verdict = report.bar(f"at most {SHARE_MAX}", share <= SHARE_MAX)
    report.line(f"{title}: largest share of CPU", f"{share:.2f}   {verdict}")
    verdict = report.bar(f"at most {TOTAL_RATIO_MAX}", ratio <= TOTAL_RATIO_MAX)
    report.line(f"{title}: CPU against one node", f"{ratio:.2f}   {verdict}")


if __name__ == "__main__":
    sys.exit(main())
