"""Random queries with one right answer and a bounded cost.

A query has one right answer if every LIMIT, DISTINCT ON and row-numbering window has an order
in which tied rows are interchangeable. The cost is bounded by estimating the rows of each join,
and adding equalities until they fit.
"""

from dataclasses import dataclass, field, replace
from random import Random

from expressions import COMPARISONS, INEQUALITIES, Expressions, Input, Path, Scope
from schema import DIRECTIONS, Schema, Table, View
from tree import Body, Query, Select, SetOperation, Sql, form, joined, optional, render
from values import KIND_OF_TYPE, TIMES, TYPE_OF_KIND, weighted

# The rows that a FROM clause should produce: at once, and over all its evaluations.
JOIN_ROWS_MAX = 400
TOTAL_ROWS_MAX = 4000
# How often a correlated subquery should be evaluated.
CORRELATED_ROWS_MAX = 400
REVERSED = {
    "": " DESC",
    " DESC": "",
    " NULLS FIRST": " DESC NULLS LAST",
    " DESC NULLS LAST": " NULLS FIRST",
}
FRAMES_OF_PEERS = [
    "",
    "",
    " RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    " GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW",
]
FRAMES_OF_ROWS = [" ROWS 1 PRECEDING", " ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING"]


@dataclass(frozen=True)
class Source:
    """An item of FROM."""

    sql: Sql
    inputs: list[Input]
    # Columns that determine all the others.
    identity: list[Input]
    rows: float
    paths: list[Path] = field(default_factory=list)


@dataclass(frozen=True)
class Relation:
    query: Query
    kinds: list[str]
    rows: float

    def named(self, name: str) -> View:
        return View(name, self.query, tuple(zip(self.query.names, self.kinds)), self.rows)


class Queries(Expressions):
    def __init__(self, random: Random, schema: Schema, prepared: bool) -> None:
        super().__init__(random, schema, prepared)
        self.with_queries: list[View] = []
        self.names_used = 0
        # Lowered once a large table is in use: one in a statement is enough.
        self.table_rows_max = TOTAL_ROWS_MAX

    def name(self, prefix: str) -> str:
        self.names_used += 1
        return f"{prefix}{self.names_used}"

    # Queries

    def query(self, around: Scope, kinds: list[str] | None = None, tables: int = 0) -> Relation:
        """A query within the scope `around`, whose `outer` columns it may use."""
        if not self.chance(0.09):
            return self.select(around, kinds, tables)
        inner = replace(around, nesting=max(around.nesting - 1, 0))
        first = self.select(inner, kinds, ordered=False)
        body: Body = first.query.body
        rows = first.rows
        for _ in range(self.pick([1, 1, 2])):
            operator = self.pick(["UNION", "UNION", "INTERSECT", "EXCEPT"])
            other = self.select(inner, first.kinds, ordered=False)
            assert isinstance(other.query.body, Select)
            body = SetOperation(operator + self.pick(["", " ALL"]), body, other.query.body)
            rows += other.rows
        query = Query(first.query.names, body)
        return Relation(self.sorted(query) if self.chance(0.4) else query, first.kinds, rows)

    def select(
        self, around: Scope, kinds: list[str] | None, tables: int = 0, ordered: bool = True
    ) -> Relation:
        source, scope, clauses = self.filtered(around, tables)
        shape = self.choose(plain=10, grouped=3.5, aggregated=1.2, window=1.5)
        rows = source.rows
        if shape in ("grouped", "aggregated"):
            scope, grouping = self.grouping(scope, shape == "grouped", kinds)
            clauses = form("{}{}", clauses, grouping)
            rows = min(rows, 20) if shape == "grouped" else 1
        outputs = self.outputs(scope, kinds)
        if shape == "window" or (shape == "grouped" and self.chance(0.1)):
            # Two windows that number rows could pair their numbers in different ways.
            identity = source.identity if shape == "window" else []
            for at in {len(outputs) - 1, self.random.randrange(len(outputs))}:
                kind = outputs[at].kind if kinds or self.chance(0.4) else "int"
                outputs[at], identity = Input(self.window(scope, kind, identity), kind), []
        if shape == "aggregated" and scope.inputs[0].kind == outputs[0].kind:
            outputs[0] = scope.inputs[0]
        distinct = optional("DISTINCT ") if self.chance(0.12) else ""
        names = tuple(self.name("c") for _ in outputs)
        select = Select(distinct, tuple(output.sql for output in outputs), clauses)
        query = Query(names, select)
        if ordered and self.chance(0.05):
            query = replace(self.sorted(query, total=True), needs_order=True)
            keys = ", ".join(key for key, _ in query.order[: self.pick([1, 1, 2])])
            query = replace(
                query, body=replace(select, distinct=optional(f"DISTINCT ON ({keys}) "))
            )
        elif ordered and shape == "plain" and not distinct and scope.paths and self.chance(0.25):
            query = self.in_index_order(query, source)
        elif ordered and self.chance(0.2):
            query = self.sorted(query)
        return Relation(query, [output.kind for output in outputs], rows)

    def filtered(self, around: Scope, tables: int = 0) -> tuple[Source, Scope, Sql]:
        """FROM and WHERE."""
        usual = [1] if around.rows > CORRELATED_ROWS_MAX else [1, 1, 1, 1, 2, 2, 3]
        source, terms = self.from_list(around, tables or self.pick(usual))
        scope = replace(
            around, inputs=source.inputs, paths=source.paths, rows=around.rows * max(source.rows, 1)
        )
        if around.outer and self.chance(0.85):
            operator = "=" if self.chance(0.75) else self.pick(COMPARISONS)
            terms.append(self.link(source.inputs, around.outer, operator))
        count = self.pick([0, 0, 1] if around.outer else [0, 1, 1, 1, 2])
        terms += [self.condition(scope) for _ in range(count)]
        where = optional(" WHERE {}", joined(" AND ", terms)) if terms else ""
        return source, scope, form(" FROM {}{}", source.sql, where)

    def outputs(self, scope: Scope, kinds: list[str] | None) -> list[Input]:
        if kinds is None:
            kinds = [self.input(scope).kind for _ in range(self.random.randint(1, 4))]
            if self.chance(0.3):
                kinds.append("int")
        return [
            Input(self.constant(k) if self.chance(0.06) else self.expression(scope, k), k)
            for k in kinds
        ]

    def grouping(self, scope: Scope, has_keys: bool, kinds: list[str] | None) -> tuple[Scope, Sql]:
        """The scope after aggregation, and GROUP BY and HAVING."""
        wanted = kinds or [self.pick(scope.inputs).kind, self.pick(["int", "int", "numeric"])]
        inputs = [Input(self.aggregate(scope, kind), kind) for kind in wanted]
        if scope.paths and not has_keys and not kinds and self.chance(0.6):
            key = self.pick(self.pick(scope.paths).keys)
            if key.kind != "bool":
                inputs = [Input(form(name + "({})", key.sql), key.kind) for name in ("max", "min")]
        keys = self.random.sample(scope.inputs, min(self.pick([1, 1, 2, 3]), len(scope.inputs)))
        group: Sql = ""
        if has_keys:
            is_computed = keys[0].kind == "int" and self.chance(0.3)
            if is_computed:
                column = keys[0]
                keys[0] = Input(form(self.pick(["({} % 3)", "({} / 2)"]), column.sql), "int")
                if self.chance(0.6):
                    # An output can now be computed from the column, also where it must be the key.
                    keys.insert(1, column)
                    if self.chance(0.3):
                        inputs.append(Input(form("({} % 4)", column.sql), "int"))
            listed = joined(", ", [key.sql for key in keys])
            sets = [
                "ROLLUP ({})",
                "CUBE ({})",
                "GROUPING SETS ({}, ())",
                "GROUPING SETS (({0}), {0})",
            ]
            if self.chance(0.6 if is_computed else 0.2):
                listed = form(self.pick(sets), listed, to=(0,))
                if self.chance(0.5):
                    inputs.append(Input(form("GROUPING({})", keys[0].sql), "int"))
            group = optional(" GROUP BY {}", listed)
            inputs += keys
        rows = min(scope.rows, 40)
        scope = replace(scope, inputs=inputs, paths=[], rows=rows, is_grouped=True)
        has_having = self.chance(0.35 if has_keys else 0.1)
        having = optional(" HAVING {}", self.condition(scope)) if has_having else ""
        return scope, form("{}{}", group, having)

    def window(self, scope: Scope, kind: str, identity: list[Input]) -> Sql:
        """A window function. It may depend on positions only if `identity` can break ties."""
        local = replace(scope, outer=[], nesting=0)
        partition = optional("PARTITION BY {} ", self.pick(scope.inputs).sql)
        if self.chance(0.3):
            partition = ""
        order = [form("{}" + self.direction(), self.pick(scope.inputs).sql)]
        call = self.aggregate(local, kind, in_window=True)
        if identity and self.chance(0.5):
            order += [column.sql for column in identity]
            frame = self.pick(FRAMES_OF_ROWS)
            if self.chance(0.7):
                name = self.pick(["lag", "lead", "first_value", "last_value"])
                call, frame = form(name + "({})", self.expression(local, kind, 0)), ""
                if kind == "int" and self.chance(0.7):
                    call = self.pick(["row_number()", "row_number()", "ntile(3)"])
        else:
            frame = self.pick(FRAMES_OF_PEERS)
            if kind == "int" and self.chance(0.5):
                call, frame = self.pick(["rank()", "dense_rank()"]), ""
            elif self.chance(0.3):
                order, frame = [], ""
        by = form("ORDER BY " + ", ".join(["{}"] * len(order)), *order) if order else ""
        null = f"NULL::{TYPE_OF_KIND[kind]}"
        return form("{} OVER ({}{}{})", call, partition, by, frame, to=(null,))

    # Order

    def direction(self) -> str:
        return weighted(self.random, DIRECTIONS)

    def limit(self, with_ties: bool = False) -> Sql:
        count = self.one_of("int8", ["1", "1", "2", "3", "3", "5", "10", "10", "200", "0"])
        if self.chance(0.05):
            count = form("(SELECT {})", count)
        offset = optional(" OFFSET {}", self.one_of("int8", ["0", "1", "2", "5"]))
        if self.chance(0.7):
            offset = ""
        if with_ties:
            return optional(" FETCH FIRST ({}) ROWS WITH TIES", count)
        return optional(" LIMIT {}{}", count, offset) if self.chance(0.93) else offset

    def sorted(self, query: Query, total: bool = False) -> Query:
        """Orders by all outputs, or by some of them with no limit that could split a tie."""
        names = self.random.sample(query.names, len(query.names))
        order = tuple((name, self.direction()) for name in names)
        if total or self.chance(0.65):
            limit = self.limit() if self.chance(0.3 if total else 0.75) else ""
            return replace(query, order=order, limit=limit, is_total=True)
        limit = self.limit(with_ties=True) if self.chance(0.5) else ""
        return replace(query, order=order[: self.pick([1, 1, 2])], limit=limit)

    def in_index_order(self, query: Query, source: Source) -> Query:
        path = self.pick(source.paths)
        order = [(f"{path.alias}.{name}", direction) for name, direction in path.index.keys]
        order = self.pick([order, order, order, order[:1], order[1:] or order])
        if self.chance(0.4):
            order = [(key, REVERSED[direction]) for key, direction in order]
        if self.chance(0.15):
            order[-1] = (order[-1][0], self.direction())
        if self.chance(0.15):
            return replace(query, order=tuple(order), limit=self.limit(with_ties=True))
        rest = [render(column.sql, []) for column in source.identity]
        direction = self.pick(["", " DESC"]) if self.chance(0.3) else order[-1][1]
        order += [(key, direction) for key in rest if key not in dict(order)]
        limit = self.limit() if self.chance(0.8) else ""
        return replace(query, order=tuple(order), limit=limit, is_total=True)

    # FROM

    def from_list(self, around: Scope, tables: int) -> tuple[Source, list[Sql]]:
        """A FROM clause, and the terms of WHERE that join its items."""
        if tables == 1 or not self.chance(0.2):
            return self.source(around, tables, []), []
        first = self.random.randint(1, tables - 1)
        left, terms = self.from_list(around, first)
        right = self.source(around, tables - first, [left])
        links, rows = self.join_terms(around, left, right, needs_equality=False)
        sql = form("{}, {}", left.sql, right.sql, to=(0, 1))
        return self.combined(sql, left, right, rows), terms + links

    def combined(self, sql: Sql, left: Source, right: Source, rows: float) -> Source:
        inputs, identity = left.inputs + right.inputs, left.identity + right.identity
        return Source(sql, inputs, identity, rows, left.paths + right.paths)

    def source(self, around: Scope, tables: int, lateral: list[Source]) -> Source:
        if tables == 1:
            return self.leaf(around, lateral)
        kind = self.choose(INNER=5, LEFT=5, RIGHT=1.5, FULL=1.5, CROSS=0.4)
        first = self.random.randint(1, tables - 1)
        left = self.source(around, first, lateral)
        visible = lateral if kind in ("RIGHT", "FULL") else [*lateral, left]
        right = self.source(around, tables - first, visible)
        if kind == "CROSS" and left.rows * right.rows <= self.room(around):
            sql = form("({} CROSS JOIN {})", left.sql, right.sql, to=(0, 1))
            return self.combined(sql, left, right, left.rows * right.rows)
        terms, rows = self.join_terms(around, left, right, needs_equality=kind == "FULL")
        text = "({} " + ("" if kind in ("CROSS", "INNER") else kind + " ") + "JOIN {} ON {})"
        on = form("{}", joined(" AND ", terms), to=("true",))
        rows = max(rows, left.rows * (kind in ("LEFT", "FULL")))
        rows = max(rows, right.rows * (kind in ("RIGHT", "FULL")))
        return self.combined(form(text, left.sql, right.sql, on, to=(0, 1)), left, right, rows)

    def room(self, around: Scope) -> float:
        return max(min(JOIN_ROWS_MAX, TOTAL_ROWS_MAX / around.rows), 12)

    def join_terms(
        self, around: Scope, left: Source, right: Source, needs_equality: bool
    ) -> tuple[list[Sql], float]:
        """The terms of a join's condition, and an estimate of the rows that pass."""
        rows, room = left.rows * right.rows, self.room(around)
        nesting = around.nesting if rows < 300 and self.chance(0.15) else 0
        scope = Scope(left.inputs + right.inputs, around.outer, [], around.rows * rows, nesting)
        terms: list[Sql] = []
        wants_equality = needs_equality or self.chance(0.8)
        while (wants_equality or rows > room) and len(terms) < 3:
            wants_equality = False
            indexed = [path.keys[0] for path in right.paths]
            keys = indexed if indexed and self.chance(0.4) else right.inputs
            tries = 8 if rows > 8 * room else 1
            pairs = [self.pair(right.inputs if n else keys, left.inputs) for n in range(tries)]
            found = [pair for pair in pairs if pair]
            if needs_equality:
                # PostgreSQL would need a merge join, which loses rows near a skipped hour.
                found = [(a, b) for a, b in found if a.kind == b.kind or a.kind not in TIMES]
            if not found:
                break
            one, other = max(found, key=lambda pair: max(pair[0].spread, pair[1].spread))
            rows /= 2 if one.kind == "bool" else max(one.spread, other.spread)
            sql = one.sql
            if self.chance(0.12):
                sql = self.expression(Scope([one]), one.kind)
            term = self.compare(other.sql, "=", sql)
            if not needs_equality and scope.rows < TOTAL_ROWS_MAX and self.chance(0.15):
                term = self.pick(
                    [
                        self.or_with_common_term(term, scope),
                        self.compare(other.sql, "IS NOT DISTINCT FROM", sql),
                    ]
                )
            terms.append(term)
        if not terms and self.chance(0.6):
            terms.append(self.link(left.inputs, right.inputs, self.pick(INEQUALITIES)))
        if not terms or self.chance(0.35):
            side = self.pick([left, right])
            one_sided = replace(scope, inputs=side.inputs, paths=side.paths)
            terms.append(self.condition(self.pick([scope, one_sided])))
        return terms, rows

    def leaf(self, around: Scope, lateral: list[Source]) -> Source:
        room = self.room(around)
        views = [view for view in self.schema.views if view.rows_estimate <= room]
        lateral = [side for side in lateral if around.rows * side.rows <= CORRELATED_ROWS_MAX]
        shape = self.choose(
            table=10,
            view=1.0 * bool(views),
            with_query=9 * bool(self.with_queries),
            subquery=2.5 * (around.nesting > 0),
            lateral=2 * (around.nesting > 0 and bool(lateral)),
            values=0.3,
        )
        if shape == "table":
            rows_max = min(TOTAL_ROWS_MAX / around.rows, self.table_rows_max)
            fitting = [table for table in self.schema.tables if len(table.rows) <= rows_max]
            table = self.pick(fitting or [self.schema.tables[0]])
            if len(table.rows) > JOIN_ROWS_MAX:
                self.table_rows_max = JOIN_ROWS_MAX
            return self.table(table)
        if shape in ("view", "with_query"):
            view = self.pick(views if shape == "view" else self.with_queries)
            return self.derived(view.name, view)
        if shape == "values":
            kinds = ["int", self.pick(list(TYPE_OF_KIND))]
            rows = [form("({}, {})", *map(self.constant, kinds)) for _ in range(3)]
            values = View("", "", (("column1", kinds[0]), ("column2", kinds[1])), len(rows))
            return self.derived(form("(VALUES {})", joined(", ", rows)), values)
        inner = Scope(outer=around.outer, rows=around.rows, nesting=around.nesting - 1)
        if shape == "lateral":
            side = self.pick(lateral)
            inner = replace(
                inner, outer=around.outer + side.inputs, rows=around.rows * side.rows + 1
            )
        elif self.chance(0.7):
            inner = replace(inner, outer=[])
        relation = self.query(inner)
        text = "LATERAL ({})" if shape == "lateral" else "({})"
        return self.derived(form(text, relation.query), relation.named(""))

    def table(self, table: Table) -> Source:
        alias = self.name("x")
        inputs = {
            column.name: Input(f"{alias}.{column.name}", KIND_OF_TYPE[column.type], column.spread)
            for column in table.columns
        }
        paths = [
            Path(alias, index, [inputs[name] for name, _ in index.keys])
            for index in table.access_paths()
        ]
        identity = [inputs[name] for name in table.primary_key or inputs]
        sql = f"{table.name} {alias}"
        return Source(sql, list(inputs.values()), identity, len(table.rows), paths)

    def derived(self, sql: Sql, view: View) -> Source:
        alias = self.name("x")
        inputs = [Input(f"{alias}.{name}", kind) for name, kind in view.columns]
        return Source(form("{} " + alias, sql), inputs, inputs, view.rows_estimate)

    # Subqueries in expressions

    def inside(self, scope: Scope, correlation: float) -> Scope:
        """The scope around a subquery, which is correlated with the given probability."""
        columns = scope.inputs
        if scope.is_grouped and self.chance(0.85):
            columns = [column for column in columns if isinstance(column.sql, str)]
        is_frequent = scope.rows > CORRELATED_ROWS_MAX
        if not self.chance(correlation / 5 if is_frequent else correlation):
            return Scope(nesting=scope.nesting - 1, rows=2)
        nesting = 0 if is_frequent else scope.nesting - 1
        return Scope(outer=columns + scope.outer, rows=scope.rows + 1, nesting=nesting)

    def scalar_subquery(self, scope: Scope, kind: str) -> Sql:
        around = self.inside(scope, 0.75)
        if kind in ("int", "text") and self.chance(0.15):
            text = "cardinality({})" if kind == "int" else "array_to_string({}, ',', '-')"
            return form(text, self.array_subquery(around, kind))
        _, inner, clauses = self.filtered(around)
        name = self.name("c")
        if self.chance(0.65):
            select = Select("", (self.aggregate(inner, kind),), clauses)
            return form("({})", Query((name,), select))
        select = Select("", (self.expression(inner, kind),), clauses)
        return form("({})", Query((name,), select, ((name, self.direction()),), " LIMIT 1"))

    def array_subquery(self, around: Scope, kind: str) -> Sql:
        query = self.sorted(self.select(around, [kind], ordered=False).query, total=True)
        return form("ARRAY({})", replace(query, needs_order=True))

    def subquery_condition(self, scope: Scope) -> Sql:
        shape = self.choose(exists=4, among=4, row=1, quantified=2, scalar=2, array=0.4)
        negation = "NOT " * self.chance(0.4)
        if shape == "exists":
            return form(f"({negation}EXISTS ({{}}))", self.query(self.inside(scope, 0.9)).query)
        left = [self.operand(scope) for _ in range(2 if shape == "row" else 1)]
        kinds = [self.comparable_kind(column.kind) for column in left]
        operator = self.pick(COMPARISONS)
        if shape == "scalar":
            return self.compare(left[0].sql, operator, self.scalar_subquery(scope, kinds[0]))
        around = self.inside(scope, 0.35)
        if shape == "array":
            return form("({} = ANY ({}))", left[0].sql, self.array_subquery(around, kinds[0]))
        test = (
            f"{operator} {self.pick(['ANY', 'ALL'])}" if shape == "quantified" else negation + "IN"
        )
        row = "({}, {})" if shape == "row" else "{}"
        operands = (column.sql for column in left)
        return form(f"({row} {test} ({{}}))", *operands, self.query(around, kinds).query)
