"""Reduces a statement and its schema for as long as the same kind of difference remains."""

import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import islice

from compare import ROWS_MAX, Difference, compare
from schema import Schema, Table
from session import ServerError, Session, script
from tree import Statement, replaced, simpler, without


@dataclass(frozen=True)
class Case:
    schema: Schema
    statement: Statement
    difference: Difference


class Shrinker:
    def __init__(self, case: Case, reference: Session, shanghai: Session, seconds: float) -> None:
        self.best = case
        self.reference = reference
        self.shanghai = shanghai
        self.deadline = time.monotonic() + seconds
        self.installed: dict[Session, Schema | None] = dict.fromkeys((reference, shanghai))

    def run(self) -> None:
        """Improves `best`, if newly loaded tables show the difference. Leaves the servers with some reduced schema."""
        if not self.accept(self.best):
            return
        before = None
        while before is not self.best:
            before = self.best
            # Statements are cheap to try, since the schema stays: finish with them first.
            while self.repeat(simpler_statements):
                pass
            self.repeat(fewer_relations)
            self.repeat(simpler_views)
            self.remove_rows()
            self.repeat(simpler_tables)

    def repeat(self, step: Callable[[Case], Iterator[Case]]) -> bool:
        """Tries the step's candidates, resuming at the same position after each success."""
        before, rejected = self.best, 0
        while time.monotonic() < self.deadline:
            for case in islice(step(self.best), rejected, None):
                if self.accept(case):
                    break
                rejected += 1
            else:
                break
        return self.best is not before

    def remove_rows(self) -> None:
        """Removes runs of rows: all, then halves, then quarters, down to single rows."""
        for number, table in enumerate(self.best.schema.tables):
            count = len(table.rows)
            while count > 0 and time.monotonic() < self.deadline:
                at = 0
                while at < len(table.rows):
                    smaller = replace(table, rows=without(table.rows, at, count))
                    if self.accept(with_table(self.best, number, smaller)):
                        table = smaller
                    else:
                        at += count
                count = min((count + 1) // 2, count - 1, len(table.rows))

    def accept(self, case: Case) -> bool:
        if time.monotonic() > self.deadline:
            return False
        try:
            self.install(self.reference, case.schema)
            expected = self.reference.answer(case.statement, ROWS_MAX)
            self.install(self.shanghai, case.schema)
        except ServerError:
            return False
        difference = compare(case.statement, expected, self.shanghai)
        if difference is None or difference.kind != self.best.difference.kind:
            return False
        self.best = replace(case, difference=difference)
        return True

    def install(self, session: Session, schema: Schema) -> None:
        if self.installed[session] is not schema:
            self.installed[session] = None
            session.install(schema)
            self.installed[session] = schema


def with_table(case: Case, number: int, table: Table) -> Case:
    tables = replaced(case.schema.tables, number, table)
    return replace(case, schema=replace(case.schema, tables=tables))


def simpler_statements(case: Case) -> Iterator[Case]:
    return (replace(case, statement=statement) for statement in case.statement.simpler())


def fewer_relations(case: Case) -> Iterator[Case]:
    """Without the tables and views that only their own definitions mention."""
    words = set(re.findall(r"\w+", " ".join(script(case.statement))))
    for view in reversed(case.schema.views):
        if view.name in words:
            words.update(re.findall(r"\w+", " ".join(script(Statement(view.query)))))
    tables = tuple(table for table in case.schema.tables if table.name in words)
    views = tuple(view for view in case.schema.views if view.name in words)
    if (tables, views) != (case.schema.tables, case.schema.views):
        yield replace(case, schema=replace(case.schema, tables=tables, views=views))


def simpler_views(case: Case) -> Iterator[Case]:
    for number, view in enumerate(case.schema.views):
        for query in simpler(view.query):
            views = replaced(case.schema.views, number, replace(view, query=query))
            yield replace(case, schema=replace(case.schema, views=views))


def simpler_tables(case: Case) -> Iterator[Case]:
    for number, table in enumerate(case.schema.tables):
        yield from (with_table(case, number, smaller) for smaller in simpler_definitions(table))


def simpler_definitions(table: Table) -> Iterator[Table]:
    for at in range(len(table.indexes)):
        yield replace(table, indexes=without(table.indexes, at))
    if table.analyzed:
        yield replace(table, analyzed=False)
    if table.key_shards or any(index.shards for index in table.indexes):
        yield replace(table, key_shards=0, indexes=tuple(replace(index, shards=0) for index in table.indexes))
    if table.primary_key:
        yield replace(table, primary_key=())
    if len(table.columns) > 1:
        for at in range(len(table.columns)):
            rows = tuple(without(row, at) for row in table.rows)
            yield replace(table, columns=without(table.columns, at), rows=rows)
