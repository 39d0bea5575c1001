"""Whole random statements: queries with their WITH clause, UPDATE, DELETE, and views."""

from dataclasses import replace
from random import Random

from expressions import EXECUTIONS_MAX, Scope
from queries import Queries
from schema import Column, Schema, Table, View, random_tables
from tree import Query, Select, Sql, Statement, form, joined, optional
from values import KIND_OF_TYPE

# What makes any value of a column's kind fit the column.
FITTED = {
    "int2": "{} % 100",
    "int4": "{} % 100000",
    "numeric(10,2)": "{} % 1000",
    "varchar(8)": "left({}, 8)",
}


def random_schema(seed: int) -> Schema:
    random = Random(f"schema {seed}")
    schema = random_tables(random)
    for number in range(random.randint(0, 3)):
        queries = Queries(random, schema, prepared=False)
        # Keeps the names of a view's columns apart from those of any statement.
        queries.names_used = 1000 + 100 * number
        view = queries.query(Scope(rows=10, nesting=random.randint(0, 1))).named(f"v{number}")
        schema = replace(schema, views=(*schema.views, view))
    return schema


def random_statement(schema: Schema, seed: int, number: int) -> Statement:
    random = Random(f"statement {seed} {number}")
    statements = Statements(random, schema, prepared=random.random() < 0.25)
    if number % 20 == 19:
        statement = statements.subtotals()
    else:
        statement = statements.write() if random.random() < 0.1 else statements.read()
    # A server may change its plan after some executions.
    count = random.choice([3, 3, 3, 3, EXECUTIONS_MAX])
    return replace(statement, executions=tuple(range(count)))


class Statements(Queries):
    def read(self) -> Statement:
        if self.chance(0.2):
            return Statement(self.index_read())
        with_clause = self.with_clause() if self.chance(0.12) else ""
        tables = self.pick([1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 4, 4, 5, 6])
        nesting = self.pick([0, 1, 1, 2] if tables < 4 else [0, 0, 1])
        query = self.query(Scope(nesting=nesting), tables=tables).query
        if self.chance(0.03) and not query.order and isinstance(query.body, Select):
            array = self.array_subquery(Scope(rows=10), self.pick(["int", "text"]))
            body = replace(query.body, outputs=(*query.body.outputs, array))
            query = replace(query, names=(*query.names, self.name("c")), body=body)
        return Statement(replace(query, with_clause=with_clause))

    def index_read(self) -> Query:
        """A query of one table whose conditions and order suit its indexes."""
        source = self.table(self.pick(self.schema.tables))
        if not source.paths:
            return self.query(Scope(), tables=1).query
        path = self.pick(source.paths)
        terms = [self.index_condition(path)]
        if self.chance(0.3):
            terms.append(self.index_condition(self.pick(source.paths)))
        where = optional(" WHERE {}", joined(self.pick([" OR ", " OR ", " AND "]), terms))
        clauses = form(" FROM {}{}", source.sql, where if self.chance(0.9) else "")
        outputs = [column.sql for column in self.pick([path.keys, source.inputs])]
        key = self.pick(path.keys)
        is_aggregated = key.kind != "bool" and self.chance(0.2)
        if is_aggregated:
            calls = self.pick([["min({})"], ["max({})"], ["min({})", "max({})"], ["count({})"]])
            outputs = [form(call, key.sql) for call in calls]
        query = Query(tuple(self.name("c") for _ in outputs), Select("", tuple(outputs), clauses))
        if is_aggregated or self.chance(0.35):
            return query
        return self.in_index_order(query, replace(source, paths=[path]))

    def subtotals(self) -> Statement:
        """Grouping sets of a column and an expression over it, which outputs repeat or resemble."""
        source = self.table(self.pick(self.schema.tables))
        column = self.pick([own for own in source.inputs if own.kind == "int"]).sql
        texts = ["({} % 3)", "({} % 4)", "({} / 2)", "({} > 3)"]
        key, other = (form(self.pick(texts), column) for _ in range(2))
        sets = self.pick(["ROLLUP ({}, {})", "CUBE ({}, {})", "GROUPING SETS ({}, {})"])
        clauses = form(" FROM {} GROUP BY " + sets, source.sql, key, column)
        outputs = (key, other, column, "count(*)")
        return Statement(Query(tuple(self.name("c") for _ in outputs), Select("", outputs, clauses)))

    def with_clause(self) -> Sql:
        items: list[Sql] = []
        is_recursive = self.chance(0.3)
        for number in range(self.pick([1, 1, 2])):
            name = self.name("w")
            if is_recursive and number == 0:
                view, how = self.recursion(name), ""
            else:
                view = self.query(Scope(rows=20, nesting=self.pick([0, 0, 1]))).named(name)
                how = self.pick(["", "", "MATERIALIZED ", "NOT MATERIALIZED "])
            items.append(form(name + " AS {}({})", optional(how), view.query))
            self.with_queries.append(view)
        return optional("WITH " + "RECURSIVE " * is_recursive + "{} ", joined(", ", items))

    def recursion(self, name: str) -> View:
        """A walk from `a` to `id` in a small table. The bound on its depth is never simplified."""
        table = self.pick(self.schema.tables[:2])
        start, step = self.table(table), self.table(table)
        conditions = [self.condition(Scope(s.inputs, paths=s.paths), 0) for s in (start, step)]
        text = (
            "SELECT {}::int8 AS node, 0 AS depth FROM {}{} "
            + self.pick(["UNION", "UNION ALL"])
            + f" SELECT {{}}::int8, depth + 1 FROM {name} {self.pick(['JOIN', 'LEFT JOIN'])} {{}}"
            + " ON {} = node WHERE depth < 3{}"
        )
        sql = form(
            text,
            start.inputs[0].sql,
            start.sql,
            optional(" WHERE {}", conditions[0]),
            step.inputs[1].sql,
            step.sql,
            step.inputs[0].sql,
            optional(" AND {}", conditions[1]) if self.chance(0.3) else "",
        )
        return View(name, sql, (("node", "int"), ("depth", "int")), 2 * len(table.rows))

    def write(self) -> Statement:
        """SET and RETURNING use only the target, since any matching row of FROM may be chosen."""
        table = self.pick([table for table in self.schema.tables if len(table.rows) < 100])
        target = self.table(table)
        scope = Scope(target.inputs, [], target.paths, target.rows + 1, self.pick([0, 1, 1]))
        assignments = self.assignments(table, scope) if self.chance(0.6) else []
        terms = [self.condition(scope) for _ in range(self.pick([1, 1, 2]))]
        others: Sql = ""
        if self.chance(0.4):
            around = Scope(rows=10, nesting=scope.nesting)
            source = self.source(around, self.pick([1, 1, 2]), [])
            terms = terms[1:] + self.join_terms(around, target, source, needs_equality=False)[0]
            others = optional(" FROM {}" if assignments else " USING {}", source.sql)
        where = optional(" WHERE {}", joined(" AND ", terms))
        outputs = [output.sql for output in self.outputs(replace(scope, nesting=0), None)]
        returning = optional(" RETURNING {}", joined(", ", outputs)) if self.chance(0.7) else ""
        head = form("DELETE FROM {}", target.sql)
        if assignments:
            head = form("UPDATE {} SET {}", target.sql, joined(", ", assignments))
        checks = [f"SELECT * FROM {table.name}"]
        if table.indexes:
            key = self.pick(table.indexes).keys[0][0]
            least = f"(SELECT min({key}) FROM {table.name})"
            is_bool = any(c.name == key and c.type == "bool" for c in table.columns)
            checks.append(f"{checks[0]} WHERE {key} >= {'false' if is_bool else least}")
        return Statement(form("{}{}{}{}", head, others, where, returning), tuple(checks))

    def assignments(self, table: Table, scope: Scope) -> list[Sql]:
        """Assignments that violate no constraint, in whichever order the rows are changed."""
        free = table.free_columns()

        def assignment(column: Column) -> Sql:
            sql = self.expression(scope, KIND_OF_TYPE[column.type])
            sql = form(FITTED.get(column.type, "{}"), sql, to=(0,))
            if column.not_null:
                old = scope.inputs[table.columns.index(column)].sql
                sql = form("COALESCE({}, {})", sql, old, to=(0,))
            return form(column.name + " = {}", sql)

        chosen = self.random.sample(free, min(len(free), self.pick([1, 1, 2])))
        assignments = [assignment(column) for column in chosen]
        if table.columns[0] not in free and self.chance(0.3):
            assignments.append(form("id = {} + 1000", scope.inputs[0].sql))
        return assignments
