"""Times read-only queries on both servers, one client each, and compares their answers.

A query file holds entries such as this one, where `:user` is a parameter:

    -- name: user_by_id, few rows
    SELECT * FROM users WHERE id = :user;

Every execution draws new values, and both servers get the same ones. Answers must be equal as text
and in order, so each query needs a total order.
"""

import random
import re
import statistics
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest

import report
import settings
from servers import (
    HERE,
    QUERY_CANCELED,
    Pair,
    Result,
    Server,
    Session,
    StatementError,
    rows_of,
)

# PostgreSQL considers a generic plan from the sixth execution of a prepared statement.
WARM_UP_EXECUTIONS_MAX = 8
WARM_UP_SECONDS = 0.5
ROUND_EXECUTIONS_MAX = 2000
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
class Execution:
    """One query with its values: as text with literals, and as a statement with parameters."""

    text: bytes
    statement: bytes
    values: list[bytes]


class DifferentAnswers(Exception):
    pass


def read(file: str) -> list[Query]:
    """The file's queries whose names match QUERIES."""
    entries = re.findall(r"^-- name: (\w+)(, few rows)?\n(.*?);$", (HERE / file).read_text(), re.MULTILINE | re.DOTALL)
    return [Query(name, sql, bool(few)) for name, few, sql in entries if re.search(settings.QUERIES, name)]


def measure(
    title: str, servers: Pair[Server], queries: Sequence[Query], parameters: Parameters, prepared: bool
) -> dict[str, Pair[float]]:
    """Prints a line for each query. Returns seconds per execution of those that were answered right."""
    seconds = {}
    for query in queries:
        name = f"{title}: {query.name}"
        try:
            seconds[query.name] = Measurement(servers, query, parameters, prepared).best_round()
            report.duration(name, seconds[query.name])
        except DifferentAnswers as difference:
            report.line(name, f"DIFFERENT ANSWERS: {difference}")
        except StatementError as error:
            timed_out = error.sqlstate == QUERY_CANCELED
            report.line(
                name, f"TIMED OUT after {settings.QUERY_TIMEOUT:g} s: {error}" if timed_out else f"FAILED: {error}"
            )
    report.line(
        f"{title}: answered right",
        f"{len(seconds)} of {len(queries)}   {report.bar('all', len(seconds) == len(queries))}",
    )
    return seconds


def first_run(servers: Pair[Server], queries: Sequence[Query]) -> Pair[float] | None:
    """The total seconds of one execution of each query, without parameters. None if one fails."""
    try:
        seconds = [Measurement(servers, query, {}, prepared=False).run(1) for query in queries]
    except (DifferentAnswers, StatementError) as error:
        report.line("first run", f"FAILED: {error}")
        return None
    return Pair(sum(each.postgresql for each in seconds), sum(each.shanghai for each in seconds))


def summarize(
    title: str, seconds: Mapping[str, Pair[float]], asked: int, *, total: bool, bars: tuple[float, float | None]
) -> None:
    """Prints the total or the geometric mean, and the worst ratio, each against its bar."""
    if not seconds:
        return
    combine: Callable[[list[float]], float] = sum if total else statistics.geometric_mean
    overall = Pair(
        combine([each.postgresql for each in seconds.values()]), combine([each.shanghai for each in seconds.values()])
    )
    worst = max(seconds, key=lambda name: seconds[name].shanghai / seconds[name].postgresql)
    # Figures that leave out a failed query meet no bar.
    complete = len(seconds) == asked
    kind = "total" if total else "geometric mean"
    report.duration(f"{title}: {kind} of {len(seconds)}", overall, bars[0] if complete else None)
    report.duration(f"{title}: worst, {worst}", seconds[worst], bars[1] if complete else None)


class Measurement:
    """One query in one protocol, on new sessions."""

    def __init__(self, servers: Pair[Server], query: Query, parameters: Parameters, prepared: bool) -> None:
        self.sessions = Pair(*map(Session, servers))
        self.query = query
        self.parameters = parameters
        self.prepared = prepared
        self.random = random.Random(f"{query.name} {prepared}")

    def best_round(self, seconds: float = settings.QUERY_SECONDS) -> Pair[float]:
        if self.prepared:
            statement = self.draw().statement
            for session in self.sessions:
                session.prepare(b"query", statement)
        warm_up = [self.run(1)]
        while len(warm_up) < WARM_UP_EXECUTIONS_MAX and sum(map(max, warm_up)) < WARM_UP_SECONDS:
            warm_up.append(self.run(1))
        executions = min(int(seconds / statistics.median(map(max, warm_up))), ROUND_EXECUTIONS_MAX)
        # If a query is slow on both servers, cold caches matter little and its one warm-up is a round.
        rounds = warm_up if min(warm_up[0]) >= WARM_UP_SECONDS else []
        while len(rounds) < settings.ROUNDS:
            rounds.append(self.run(max(executions, 1)))
        return Pair(min(each.postgresql for each in rounds), min(each.shanghai for each in rounds))

    def run(self, count: int) -> Pair[float]:
        """Seconds per execution of a batch. The answers to its last execution are compared."""
        batch = [self.draw() for _ in range(count)]
        postgresql_seconds, expected = self.timed(self.sessions.postgresql, batch)
        shanghai_seconds, actual = self.timed(self.sessions.shanghai, batch)
        for number, (left, right) in enumerate(zip_longest(rows_of(expected), rows_of(actual)), 1):
            if left != right:
                sql = " ".join(batch[-1].text.decode().split())
                raise DifferentAnswers(f"row {number} is {left} on postgresql and {right} on shanghai: {sql}")
        return Pair(postgresql_seconds / count, shanghai_seconds / count)

    def timed(self, session: Session, batch: Sequence[Execution]) -> tuple[float, Result]:
        start = time.perf_counter()
        for execution in batch:
            result = (
                session.execute_prepared(b"query", execution.values)
                if self.prepared
                else session.execute(execution.text)
            )
        return time.perf_counter() - start, result

    def draw(self) -> Execution:
        literals, placeholders = {}, {}
        values: list[bytes] = []
        for name in dict.fromkeys(PARAMETER.findall(self.query.sql)):
            drawn = self.parameters[name](self.random)
            items: Sequence[int | float | str] = drawn if isinstance(drawn, list) else [drawn]
            literals[name] = ", ".join(map(literal, items))
            placeholders[name] = ", ".join(f"${len(values) + number + 1}" for number in range(len(items)))
            values += (str(item).encode() for item in items)
        text = PARAMETER.sub(lambda match: literals[match[1]], self.query.sql)
        statement = PARAMETER.sub(lambda match: placeholders[match[1]], self.query.sql)
        return Execution(text.encode(), statement.encode(), values)


def literal(value: float | str) -> str:
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)
