"""Random hints and `enable_*` settings, and the check that an outline reproduces its plan.

Hints are drawn from the outline of the statement's own plan, which names its relations and says
which of them are joined. So most can be followed, and the others are wrong on purpose.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from compare import Difference
from session import Session
from tree import Statement, form

# Hints may ask for a product of all tables. A plan that costs more than this is not run.
COST_MAX = 300_000
ATTEMPTS_MAX = 3
SWITCHES = [
    *(f"enable_{name}scan" for name in ("seq", "index", "indexonly", "bitmap")),
    *(f"enable_{name}" for name in ("hashjoin", "nestloop", "material", "memoize", "sort", "incremental_sort", "hashagg")),
]
SCANS = ["SeqScan", "IndexScan", "IndexOnlyScan", "BitmapScan"]
JOINS = ["HashJoin", "NestLoop", "LookupJoin", "MaterializedJoin", "NoHashJoin", "NoNestLoop"]
FEATURES = ["Ordered", "TransientIndex", "Unnest", "Deduplicate", "LookupFirst", "SortGroups", "FullSort"]
EXECUTORS = ["VectorizeJoin", "VectorizeAggregate", "VectorizeSort", "VectorizeFilter"]
WRONG = [
    "SeqScan(nobody)",
    "IndexScan({} no_such_index)",
    "TidScan({})",
    "MergeJoin({} nobody)",
    "Leading(({}))",
    "Rows({} x)",
    "Set(role postgres)",
    "FULL({})",
    'SeqScan("{}',
]
HINT = re.compile(r"(\w+)\((.*?)\)(?= \w+\(|$)")


@dataclass(frozen=True)
class Plan:
    """What EXPLAIN (HINTS) says. A statement on a short path has no id."""

    id: int | None
    outline: list[str]
    used: list[str]
    unused: list[str]
    cost: float
    # The table of each alias.
    tables: dict[str, str]


def explain(session: Session, statement: Statement) -> Plan:
    sql = form("EXPLAIN (HINTS, FORMAT JSON) {}", statement.sql)
    explaining = replace(statement, sql=sql, checks=(), executions=(0,), own_writes=())
    [document] = json.loads(str(session.answer(explaining, 1)[0].rows[0][0]))
    nodes = list(nodes_of(document["Plan"]))
    return Plan(
        document.get("Plan Identifier"),
        [match[0] for match in HINT.finditer(document.get("Outline", ""))],
        document.get("Used Hints", []),
        [f"{own['Hint']}: {own['Reason']}" for own in document.get("Unused Hints", [])],
        max(node.get("Total Cost", 0) for node in nodes),
        {node["Alias"]: node["Relation Name"] for node in nodes if "Alias" in node and "Relation Name" in node},
    )


def nodes_of(node: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield node
    for child in node.get("Plans", []):
        yield from nodes_of(child)


@contextmanager
def with_settings(session: Session, settings: list[str]) -> Iterator[None]:
    usual = session.settings
    session.settings = [*usual, *settings]
    try:
        for setting in settings:
            session.execute(f"SET {setting}")
        yield
    finally:
        session.settings = usual
        for setting in settings:
            session.execute(f"RESET {setting.split()[0]}")


class Hinter:
    def __init__(self) -> None:
        self.indexes: dict[str, list[str]] = {}
        self.counts: Counter[str] = Counter()

    def read_indexes(self, session: Session) -> None:
        sql = "SELECT tablename, indexname FROM pg_indexes WHERE schemaname = 'generated' ORDER BY 1, 2"
        self.indexes = {}
        for table, index in session.answer(Statement(sql), 10_000)[0].rows:
            self.indexes.setdefault(str(table), []).append(str(index))

    def steer(
        self, session: Session, statement: Statement, own: Plan, random: Random, has_switches: bool
    ) -> tuple[Statement, list[str], Plan] | None:
        """The statement with hints, the settings to run it with, and its plan then. `own` is its usual plan."""
        for _ in range(ATTEMPTS_MAX):
            settings = random_switches(random) if has_switches else []
            hints = self.random_hints(own, random) if not has_switches or random.random() < 0.3 else []
            hinted = replace(statement, hints=tuple(hints))
            with with_settings(session, settings):
                plan = explain(session, hinted)
            if plan.cost <= COST_MAX:
                self.counts.update(runs=1, used=len(plan.used), unused=len(plan.unused), changed=plan.id != own.id)
                return hinted, settings, plan
        self.counts["costly"] += 1
        return None

    def random_hints(self, plan: Plan, random: Random) -> list[str]:
        names = [hint.split("(")[1].strip(")").split()[0] for hint in plan.outline if "Scan(" in hint]
        names = names or sorted(plan.tables) or ["nobody"]
        hints = [self.random_scan(name, plan, random) for name in names if random.random() < 0.6]
        for order in (hint for hint in plan.outline if hint.startswith("Leading(")):
            hints += random_joins(re.findall(r"[^() ]+", order)[1:], random)
        for name in names:
            if random.random() < 0.3:
                hints.append(f"{random.choice(['', '', 'No'])}{random.choice(FEATURES + EXECUTORS)}({name})")
        # The outline says which choices were open.
        hints += [hint[2:] for hint in plan.outline if hint[2:].split("(")[0] in FEATURES and random.random() < 0.6]
        if random.random() < 0.1:
            hints.append(f"Parallel({random.choice(names)} {random.choice(['0', '2 soft', '2 hard'])})")
        if random.random() < 0.15:
            hints.append(f"Set({random.choice(SWITCHES)} off)")
        random.shuffle(hints)
        if random.random() < 0.2:
            hints.insert(random.randint(0, len(hints)), random.choice(WRONG).format(random.choice(names)))
        return hints

    def random_scan(self, name: str, plan: Plan, random: Random) -> str:
        indexes = self.indexes.get(plan.tables.get(re.split("[#@]", name)[0], ""), [])
        some = random.sample(indexes, min(len(indexes), random.choice([0, 0, 1, 2])))
        method = random.choice(SCANS)
        if some and random.random() < 0.2:
            return f"DisableIndex({name} {' '.join(some)})"
        if random.random() < 0.25:
            return f"No{method}({name})"
        return f"{method}({' '.join([name, *some] if method != 'SeqScan' else [name])})"

    def check_outline(self, session: Session, statement: Statement, plan: Plan) -> tuple[Statement, Difference] | None:
        """Plans the statement under the outline of `plan`."""
        if not plan.outline:
            return None
        outlined = replace(statement, hints=tuple(plan.outline))
        again = explain(session, outlined)
        self.counts["outlines"] += 1
        # Hints send the parts of a statement that had taken a short path to the optimizer too.
        has_grown = not statement.hints and set(plan.outline) < set(again.outline)
        # An outline has no estimates. A join whose size Rows has hidden goes to DataFusion, whatever hints say.
        is_larger = any(hint.startswith("Rows(") for hint in statement.hints) and plan.outline == [
            hint for hint in again.outline if hint in plan.outline or not hint.startswith("VectorizeJoin(")
        ]
        if (again.id == plan.id or has_grown or is_larger) and not again.unused:
            return None
        detail = [f"wanted: {' '.join(plan.outline)}", f"got:    {' '.join(again.outline)}", *again.unused]
        return outlined, Difference("outline", "\n".join(detail))

    def summary(self) -> str:
        counts = self.counts
        return (
            f"-- {counts['runs']} runs with hints or switches, {counts['changed']} with another plan, "
            f"{counts['costly']} too costly; {counts['used']} hints used, {counts['unused']} not; "
            f"{counts['outlines']} outlines planned again"
        )


def random_switches(random: Random) -> list[str]:
    settings = [f"{name} = off" for name in random.sample(SWITCHES, random.randint(1, 4))]
    return settings + ["join_collapse_limit = 1"] * (random.random() < 0.3)


def random_joins(members: list[str], random: Random) -> list[str]:
    """An order for some or all `members`, and methods for its joins."""
    count = len(members) if random.random() < 0.7 else random.randint(2, len(members))
    names = random.sample(members, count)
    is_directed = random.random() < 0.7
    sides, hints = [(name, [name]) for name in names], []
    while len(sides) > 1:
        at = random.randrange(len(sides) - 1) if is_directed else 0
        (outer, left), (inner, right) = sides[at : at + 2]
        sides[at : at + 2] = [(f"({outer} {inner})", left + right)]
        if random.random() < 0.6:
            hints.append(f"{random.choice(JOINS)}({' '.join(left + right)})")
        if random.random() < 0.15:
            hints.append(f"Rows({' '.join(left + right)} {random.choice(['#1', '#500', '*10', '-5'])})")
    order = f"Leading({sides[0][0] if is_directed else ' '.join(names)})"
    return hints + [order] * (random.random() < 0.8)
