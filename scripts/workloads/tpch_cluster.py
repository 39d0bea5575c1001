"""How three nodes share the CPU time of TPC-H's queries, and how much more they need than one node.

One client asks the first node. The single node and the cluster take turns, because the machine's speed drifts, and their
answers are compared.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

import report
import settings
import tpch
import tpch_nodes
import usage
from figures import Figure, Series
from processes import SETTLE_SECONDS, Node, Programs
from queries import Query
from servers import Rows, Session, StatementError

NODES = 3
SHARE_MAX = 0.5
TOTAL_RATIO_MAX = 1.5
WARM_UP_ROUNDS = 2


@dataclass(frozen=True)
class Round:
    answers: dict[str, Rows]
    # By query, and then by node.
    cpu_seconds: dict[str, list[float]]
    seconds: float

    def total(self, query: str) -> float:
        return sum(self.cpu_seconds[query])

    def by_node(self) -> list[float]:
        return [sum(each) for each in zip(*self.cpu_seconds.values(), strict=True)]


def run(programs: Programs) -> None:
    alone, together = rounds(programs.binary, tpch.read_queries(settings.TPCH_SCALE))
    title = f"TPC-H at scale {settings.TPCH_SCALE:g}"
    expected = alone[0].answers
    if differing := [name for name in expected if any(each.answers[name] != expected[name] for each in alone + together)]:
        report.problem(title, f"DIFFERENT ANSWERS: {differing}")
    compare(title, alone, together)


def rounds(binary: str, asked: Sequence[Query]) -> tuple[list[Round], list[Round]]:
    scale = settings.TPCH_SCALE
    with tpch_nodes.loaded(binary, 1, scale) as one, tpch_nodes.loaded(binary, NODES, scale) as three:
        if not usage.become_idle([node.pid for node in one + three], SETTLE_SECONDS):
            report.line("tpch_cluster", f"the nodes are still busy after {SETTLE_SECONDS} s, which adds to their CPU time")
        pairs = [(run_round(one, asked), run_round(three, asked)) for _ in range(WARM_UP_ROUNDS + settings.LONG_ROUNDS)]
    return [alone for alone, _ in pairs], [together for _, together in pairs]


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
    return [usage.cpu_seconds(node.pid) for node in nodes]


def cpu_seconds_since(before: Sequence[float], nodes: Sequence[Node]) -> list[float]:
    return [now - then for now, then in zip(cpu_seconds(nodes), before, strict=True)]


def compare(title: str, alone: Sequence[Round], together: Sequence[Round]) -> None:
    def figure(name: str, measure: Callable[[Round], float]) -> Figure:
        three, one = (Series([measure(each) for each in own[WARM_UP_ROUNDS:]], measure(own[0])) for own in (together, alone))
        return Figure(name, "s", three, one, "Three nodes", "One node", is_detail=True)

    times = {query: figure(f"{title}, CPU time: {query}", partial(Round.total, query=query)) for query in alone[0].answers}
    for detail in (*times.values(), figure(f"{title}, elapsed time", lambda each: each.seconds)):
        report.record(detail)
    report.summary(f"{title}, CPU time", times, total=True, goals=(TOTAL_RATIO_MAX, None))
    shares = (max(each.by_node()) / sum(each.by_node()) for each in together[WARM_UP_ROUNDS:])
    report.value("The busiest node's CPU time", "share of all three", shares, at_most=SHARE_MAX)
