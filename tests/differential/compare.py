"""Decides whether Shanghai's answer differs from PostgreSQL's."""

from collections import Counter
from dataclasses import dataclass

from schema import Row
from session import Result, ServerError, Session
from tree import Query, Statement

# A statement for which PostgreSQL returns more rows is skipped.
ROWS_MAX = 3500
ROWS_SHOWN_MAX = 6
# A transaction that holds locks may fail with this when a range's leader moves. It is then repeated.
SERIALIZATION_FAILURE = "40001"
ATTEMPTS_MAX = 4


@dataclass(frozen=True)
class Difference:
    # "rows", "order", "types", "tag", or the SQLSTATE of Shanghai's error.
    kind: str
    detail: str


def compare(statement: Statement, expected: list[Result], shanghai: Session) -> Difference | None:
    try:
        actual = answer(statement, shanghai)
    except ServerError as error:
        return Difference(error.state, error.message)
    ordered = statement.sql.sorted_outputs() if isinstance(statement.sql, Query) else []
    differences = (compare_results(one, other, ordered) for one, other in zip(expected, actual))
    return next(filter(None, differences), None)


def answer(statement: Statement, shanghai: Session) -> list[Result]:
    for _ in range(ATTEMPTS_MAX - 1):
        try:
            return shanghai.answer(statement, 2 * ROWS_MAX)
        except ServerError as error:
            if error.state != SERIALIZATION_FAILURE or not statement.needs_transaction():
                raise
    return shanghai.answer(statement, 2 * ROWS_MAX)


def compare_results(expected: Result, actual: Result, ordered: list[int]) -> Difference | None:
    """Compares the rows as multisets, and the columns `ordered` as sequences."""
    if expected == actual:
        return None
    if expected.types != actual.types:
        return Difference("types", f"PostgreSQL {expected.types}, Shanghai {actual.types}")
    wanted, got = Counter(expected.rows), Counter(actual.rows)
    if wanted != got:
        return Difference(
            "rows",
            f"PostgreSQL returns {len(expected.rows)}, Shanghai {len(actual.rows)}\n"
            f"only PostgreSQL: {shown(list((wanted - got).elements()))}\n"
            f"only Shanghai:   {shown(list((got - wanted).elements()))}",
        )
    if expected.tag != actual.tag:
        return Difference("tag", f"PostgreSQL {expected.tag}, Shanghai {actual.tag}")
    for at, (one, other) in enumerate(zip(expected.rows, actual.rows)):
        if any(one[column] != other[column] for column in ordered):
            return Difference(
                "order",
                f"from row {at + 1}\n"
                f"PostgreSQL: {shown(expected.rows[at:])}\nShanghai:   {shown(actual.rows[at:])}",
            )
    return None


def shown(rows: list[Row]) -> str:
    cells = (("NULL" if cell is None else repr(cell) for cell in row) for row in rows)
    texts = [f"({', '.join(row)})" for row in cells]
    return " ".join(texts[:ROWS_SHOWN_MAX]) + " ..." * (len(rows) > ROWS_SHOWN_MAX) or "none"
