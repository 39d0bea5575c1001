"""Times queries on both servers, one client each, and compares their answers.

A query file holds entries such as this one, where `:user` is a parameter:

    -- name: user_by_id, few rows
    SELECT * FROM users WHERE id = :user;

Every execution draws new values, and both servers get the same ones. Answers must be equal as text
and in order, so each query needs a total order.

An entry may have several statements, on adjacent lines, which share their values. Those that begin with
`/* untimed */` run for all executions of a round before the round begins.
"""

import random
import re
import statistics
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import product, zip_longest

import report
import settings
from figures import Figure, Series
from servers import (
    HERE,
    QUERY_CANCELED,
    Pair,
    Rows,
    Server,
    Session,
    StatementError,
    rows_of,
)

# PostgreSQL considers a generic plan from the sixth execution of a prepared statement.
WARM_UP_EXECUTIONS_MAX = 8
WARM_UP_SECONDS = 0.5
ROUND_EXECUTIONS_MAX = 2000
UNTIMED = "/* untimed */"
PARAMETER = re.compile(r"(?<![:\w]):([a-z_]+)")

# A list stands for several parameters, as in an IN list.
Value = int | float | str | list[int]
Parameters = Mapping[str, Callable[[random.Random], Value]]


@dataclass(frozen=True)
class Query:
    name: str
    sql: str
    # The rows that the answer needs do not multiply when the tables do.
    few_rows: bool = False


@dataclass(frozen=True)
class Step:
    """One statement with its values: as text with literals, and as a named statement with parameters."""

    name: bytes
    text: bytes
    statement: bytes
    values: list[bytes]


@dataclass(frozen=True)
class Execution:
    untimed: list[Step]
    timed: list[Step]

    @property
    def text(self) -> bytes:
        return b"; ".join(step.text for step in self.timed)


class DifferentAnswers(Exception):
    pass


def read(file: str) -> list[Query]:
    """The file's queries whose names match QUERIES."""
    entries = re.findall(r"^-- name: (\w+)(, few rows)?\n(.*?);$(?!\n[\w/])", (HERE / file).read_text(), re.MULTILINE | re.DOTALL)
    return [Query(name, sql, bool(few)) for name, few, sql in entries if re.search(settings.QUERIES, name)]


def measure(
    title: str,
    servers: Pair[Server],
    queries: Sequence[Query],
    parameters: Parameters,
    prepared: bool,
    rounds: int = settings.ROUNDS,
) -> dict[str, Figure]:
    """Reports each query as a detail. Returns the seconds per execution of those that were answered right."""
    times = {}
    for query in queries:
        name = f"{title}: {query.name}"
        try:
            seconds = Measurement(servers, query, parameters, prepared).series(rounds)
        except DifferentAnswers as difference:
            report.problem(name, str(difference))
        except StatementError as error:
            timed_out = error.sqlstate == QUERY_CANCELED
            report.problem(
                name, f"TIMED OUT after {settings.QUERY_TIMEOUT:g} s: {error}" if timed_out else f"FAILED: {error}"
            )
        else:
            times[query.name] = Figure(name, "s", seconds.shanghai, seconds.postgresql, is_detail=True)
            report.record(times[query.name])
    return times


class Measurement:
    """One query in one protocol, on new sessions."""

    def __init__(self, servers: Pair[Server], query: Query, parameters: Parameters, prepared: bool) -> None:
        self.sessions = Pair(*map(Session, servers))
        self.query = query
        self.parameters = parameters
        self.prepared = prepared
        self.random = random.Random(f"{query.name} {prepared}")

    def series(self, rounds: int = settings.ROUNDS, seconds: float = settings.QUERY_SECONDS) -> Pair[Series]:
        """Seconds per execution: of the first one, and in each round after a warm-up."""
        if self.prepared:
            for session, step in product(self.sessions, self.draw().timed):
                session.prepare(step.name, step.statement)
        first = self.run(1)
        # If a query is slow on both servers, its first run is warm-up enough.
        warm_up = [first if min(first) >= WARM_UP_SECONDS else self.run(1)]
        while len(warm_up) < WARM_UP_EXECUTIONS_MAX and sum(map(max, warm_up)) < WARM_UP_SECONDS:
            warm_up.append(self.run(1))
        executions = min(int(seconds / statistics.median(map(max, warm_up))), ROUND_EXECUTIONS_MAX)
        measured = [self.run(max(executions, 1)) for _ in range(rounds)]
        return Pair(*(Series(values, cold) for cold, *values in zip(first, *measured, strict=True)))

    def run(self, count: int) -> Pair[float]:
        """Seconds per execution of a batch. The answers to its last execution are compared."""
        batch = [self.draw() for _ in range(count)]
        postgresql_seconds, expected = self.timed(self.sessions.postgresql, batch)
        shanghai_seconds, actual = self.timed(self.sessions.shanghai, batch)
        for number, (left, right) in enumerate(zip_longest(expected, actual), 1):
            if left != right:
                sql = " ".join(batch[-1].text.decode().split())
                raise DifferentAnswers(f"DIFFERENT ANSWERS: row {number} is {left} on postgresql and {right} on shanghai: {sql}")
        return Pair(postgresql_seconds / count, shanghai_seconds / count)

    def timed(self, session: Session, batch: Sequence[Execution]) -> tuple[float, Rows]:
        for execution in batch:
            for step in execution.untimed:
                session.execute(step.text)
        start = time.perf_counter()
        for execution in batch:
            results = [
                session.execute_prepared(step.name, step.values) if self.prepared else session.execute(step.text)
                for step in execution.timed
            ]
        return time.perf_counter() - start, [row for result in results for row in rows_of(result)]

    def draw(self) -> Execution:
        drawn = {name: self.parameters[name](self.random) for name in dict.fromkeys(PARAMETER.findall(self.query.sql))}
        execution = Execution([], [])
        for number, sql in enumerate(self.query.sql.split(";\n")):
            (execution.untimed if sql.startswith(UNTIMED) else execution.timed).append(filled(b"query%d" % number, sql, drawn))
        return execution


def filled(step_name: bytes, sql: str, drawn: Mapping[str, Value]) -> Step:
    literals, placeholders = {}, {}
    values: list[bytes] = []
    for name in dict.fromkeys(PARAMETER.findall(sql)):
        value = drawn[name]
        items: Sequence[int | float | str] = value if isinstance(value, list) else [value]
        literals[name] = ", ".join(map(literal, items))
        placeholders[name] = ", ".join(f"${len(values) + number + 1}" for number in range(len(items)))
        values += (str(item).encode() for item in items)
    text = PARAMETER.sub(lambda match: literals[match[1]], sql)
    statement = PARAMETER.sub(lambda match: placeholders[match[1]], sql)
    return Step(step_name, text.encode(), statement.encode(), values)


def literal(value: float | str) -> str:
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)
