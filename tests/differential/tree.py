"""SQL as an immutable tree that can list its own simplifications.

A simplification may be invalid SQL, which PostgreSQL then rejects. It must never turn a
deterministic query into one with several right answers, so whatever makes an order total is
either plain text, which is never simplified, or is maintained by `Query`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import TypeVar

T = TypeVar("T")


class Node:
    def render(self, parameters: list[Parameter]) -> str:
        """Returns the SQL text, and appends the parameters that it uses."""
        raise NotImplementedError

    def simpler(self) -> Iterator[Sql]:
        """Yields the trees that are one step simpler, the largest steps first."""
        raise NotImplementedError


Sql = Node | str


def render(sql: Sql, parameters: list[Parameter]) -> str:
    return sql if isinstance(sql, str) else sql.render(parameters)


def simpler(sql: Sql) -> Iterator[Sql]:
    if isinstance(sql, Node):
        yield from sql.simpler()


def without(items: tuple[T, ...], at: int, count: int = 1) -> tuple[T, ...]:
    return items[:at] + items[at + count :]


def replaced(items: tuple[T, ...], at: int, item: T) -> tuple[T, ...]:
    return (*items[:at], item, *items[at + 1 :])


def one_simpler(items: tuple[Sql, ...]) -> Iterator[tuple[Sql, ...]]:
    for at, item in enumerate(items):
        for candidate in simpler(item):
            yield replaced(items, at, candidate)


def quote(value: str | None) -> str:
    return "NULL" if value is None else "'" + value.replace("'", "''") + "'"


@dataclass(frozen=True)
class Template(Node):
    """Text with a `{}` for each child."""

    text: str
    children: tuple[Sql, ...]
    # What may replace the whole node: text, or the position of a child.
    substitutes: tuple[int | str, ...]

    def render(self, parameters: list[Parameter]) -> str:
        return self.text.format(*(render(child, parameters) for child in self.children))

    def simpler(self) -> Iterator[Sql]:
        for substitute in self.substitutes:
            yield self.children[substitute] if isinstance(substitute, int) else substitute
        for children in one_simpler(self.children):
            yield replace(self, children=children)


def form(text: str, *children: Sql, to: tuple[int | str, ...] = ()) -> Sql:
    return Template(text, children, to)


def optional(text: str, *children: Sql) -> Sql:
    return Template(text, children, ("",))


@dataclass(frozen=True)
class Items(Node):
    """A list from which any item but the last remaining one may be removed."""

    separator: str
    items: tuple[Sql, ...]

    def render(self, parameters: list[Parameter]) -> str:
        return self.separator.join(render(item, parameters) for item in self.items)

    def simpler(self) -> Iterator[Sql]:
        if len(self.items) > 1:
            for at in range(len(self.items)):
                yield replace(self, items=without(self.items, at))
        for items in one_simpler(self.items):
            yield replace(self, items=items)


def joined(separator: str, items: list[Sql]) -> Sql:
    return Items(separator, tuple(items))


@dataclass(frozen=True, eq=False)
class Parameter(Node):
    """A `$n`, with its value in each execution of the statement."""

    type: str
    values: tuple[str | None, ...]

    def render(self, parameters: list[Parameter]) -> str:
        if self not in parameters:
            parameters.append(self)
        return f"${parameters.index(self) + 1}"

    def simpler(self) -> Iterator[Sql]:
        for value in dict.fromkeys(self.values):
            yield f"{quote(value)}::{self.type}"


@dataclass(frozen=True)
class Select:
    distinct: Sql
    outputs: tuple[Sql, ...]
    # From FROM to HAVING.
    clauses: Sql

    def render(self, names: tuple[str, ...], parameters: list[Parameter]) -> str:
        distinct = render(self.distinct, parameters)
        outputs = (f"{render(o, parameters)} AS {n}" for o, n in zip(self.outputs, names))
        return f"SELECT {distinct}{', '.join(outputs)}{render(self.clauses, parameters)}"

    def without_output(self, at: int) -> Select:
        return replace(self, outputs=without(self.outputs, at))

    def simpler(self) -> Iterator[Select]:
        for distinct, clauses in one_simpler((self.distinct, self.clauses)):
            yield replace(self, distinct=distinct, clauses=clauses)
        for outputs in one_simpler(self.outputs):
            yield replace(self, outputs=outputs)


@dataclass(frozen=True)
class SetOperation:
    """Written without parentheses, so the operators' precedence decides the grouping."""

    operator: str
    left: Body
    right: Select

    def render(self, names: tuple[str, ...], parameters: list[Parameter]) -> str:
        left, right = (side.render(names, parameters) for side in (self.left, self.right))
        return f"{left} {self.operator} {right}"

    def without_output(self, at: int) -> SetOperation:
        return replace(self, left=self.left.without_output(at), right=self.right.without_output(at))

    def simpler(self) -> Iterator[Body]:
        yield from (self.left, self.right)
        yield from (replace(self, left=left) for left in self.left.simpler())
        yield from (replace(self, right=right) for right in self.right.simpler())


Body = Select | SetOperation


@dataclass(frozen=True)
class Query(Node):
    names: tuple[str, ...]
    body: Body
    # Pairs of an output's name or an input column, and a direction.
    order: tuple[tuple[str, str], ...] = ()
    limit: Sql = ""
    # Whether the order decides the result even without a limit: DISTINCT ON, ARRAY(...).
    needs_order: bool = False
    # Whether rows that tie in the order are equal in every output.
    is_total: bool = False
    with_clause: Sql = ""

    def render(self, parameters: list[Parameter]) -> str:
        text = render(self.with_clause, parameters) + self.body.render(self.names, parameters)
        if self.order:
            text += " ORDER BY " + ", ".join(key + direction for key, direction in self.order)
        return text + render(self.limit, parameters)

    def sorted_outputs(self) -> list[int]:
        """The positions of the outputs whose sequence ORDER BY fixes."""
        if self.order and self.is_total:
            return list(range(len(self.names)))
        return [self.names.index(key) for key, _ in self.order if key in self.names]

    def simpler(self) -> Iterator[Sql]:
        if self.order and not self.limit and not self.needs_order:
            yield replace(self, order=())
            if len(self.order) > 1:
                yield replace(self, order=self.order[:-1], is_total=False)
        for at, name in enumerate(self.names):
            order = tuple(key for key in self.order if key[0] != name)
            if len(self.names) > 1:
                body = self.body.without_output(at)
                yield replace(self, names=without(self.names, at), body=body, order=order)
        for limit, with_clause in one_simpler((self.limit, self.with_clause)):
            yield replace(self, limit=limit, with_clause=with_clause)
        for body in self.body.simpler():
            yield replace(self, body=body)


@dataclass(frozen=True)
class Statement:
    sql: Sql
    # For UPDATE and DELETE: queries that show the effect before it is rolled back.
    checks: tuple[str, ...] = ()
    # Which of its parameters' values a prepared statement is executed with, in turn. Any other
    # statement is sent for the first two, each time with other integers.
    executions: tuple[int, ...] = (0,)
    # Writes that precede it in its transaction, which is then rolled back.
    own_writes: tuple[str, ...] = ()
    # They stand in a comment, which PostgreSQL ignores.
    hints: tuple[str, ...] = ()

    def render(self, parameters: list[Parameter]) -> str:
        comment = f"/*+ {' '.join(self.hints)} */ " if self.hints else ""
        return comment + render(self.sql, parameters)

    def needs_transaction(self) -> bool:
        return bool(self.checks or self.own_writes)

    def simpler(self) -> Iterator[Statement]:
        for at in range(len(self.own_writes)):
            yield replace(self, own_writes=without(self.own_writes, at))
        for at in range(len(self.hints)):
            yield replace(self, hints=without(self.hints, at))
        if len(self.executions) > 1:
            yield from (replace(self, executions=(one,)) for one in self.executions)
            yield replace(self, executions=self.executions[:-1])
        if len(self.checks) > 1:
            yield from (replace(self, checks=(check,)) for check in self.checks)
        yield from (replace(self, sql=sql) for sql in simpler(self.sql))
