"""Random expressions and conditions that cannot fail and have one right value."""

from abc import ABC, abstractmethod
from dataclasses import dataclass, field, replace
from random import Random
from typing import TypeVar

from schema import Index, Schema
from tree import Parameter, Sql, form, joined, optional, quote
from values import (
    FAMILY,
    LIKE_PATTERNS,
    NUMBERS,
    REGEXES,
    STRINGS,
    TYPE_OF_KIND,
    literal,
    value,
    weighted,
)

T = TypeVar("T")

# The number of values that each parameter has.
EXECUTIONS_MAX = 7
COMPARISONS = ["=", "=", "<", "<=", ">", ">=", "<>"]
INEQUALITIES = ["<", "<=", ">", ">="]

# For each kind: functions that return it, with the kinds of their arguments.
FUNCTIONS = {
    "int": [
        ("({} % 3)", "int"),
        ("({} / 2)", "int"),
        ("({} + 1::int8)", "int"),
        ("({}::int8 - {})", "int int"),
        ("({} % 5 * 2)", "int"),
        ("(CASE WHEN {0} <> 0 THEN 12 / {0} END)", "int"),
        ("length({})", "text"),
    ],
    "numeric": [
        ("({} + {})", "numeric int"),
        ("({} * 2)", "numeric"),
        ("round({})", "numeric"),
        ("({} + 0.5)", "int"),
    ],
    "float": [("({} + 0.5::float8)", "float"), ("(- {})", "float"), ("abs({})", "float")],
    "text": [
        ("({} || {})", "text text"),
        ("concat({}, {})", "text text"),
        ("left({}, 1)", "text"),
        ("lower({})", "text"),
        ("({})::text", "char"),
    ],
    "date": [("({} + 1)", "date"), ("({})::date", "timestamp"), ("({})::date", "timestamptz")],
    "timestamp": [("({} + interval '1 hour')", "timestamp"), ("({})::timestamp", "timestamptz")],
    "timestamptz": [
        ("({} + interval '1 day')", "timestamptz"),
        ("({})::timestamptz", "timestamp"),
        ("({})::timestamptz", "date"),
    ],
}


@dataclass(frozen=True)
class Input:
    """A value that expressions may use: a column, a grouping key, an aggregate."""

    sql: Sql
    kind: str
    spread: int = 8


@dataclass(frozen=True)
class Path:
    """An index of a table in FROM."""

    alias: str
    index: Index
    keys: list[Input]


@dataclass(frozen=True)
class Scope:
    inputs: list[Input] = field(default_factory=list)
    # The columns of enclosing queries.
    outer: list[Input] = field(default_factory=list)
    paths: list[Path] = field(default_factory=list)
    # An estimate of how often an expression here is evaluated.
    rows: float = 1
    # How many more levels of subqueries may follow.
    nesting: int = 0
    # Whether the inputs include aggregates, which mean something else in a subquery.
    is_grouped: bool = False


class Expressions(ABC):
    def __init__(self, random: Random, schema: Schema, prepared: bool) -> None:
        self.random = random
        self.schema = schema
        self.prepared = prepared

    @abstractmethod
    def scalar_subquery(self, scope: Scope, kind: str) -> Sql: ...

    @abstractmethod
    def subquery_condition(self, scope: Scope) -> Sql: ...

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, items: list[T] | tuple[T, ...]) -> T:
        return self.random.choice(items)

    def choose(self, **weights: float) -> str:
        return weighted(self.random, weights)

    def input(self, scope: Scope) -> Input:
        return self.pick(scope.outer if scope.outer and self.chance(0.12) else scope.inputs)

    def comparable_kind(self, kind: str) -> str:
        return kind if self.chance(0.65) else self.pick(FAMILY[kind])

    def type_of(self, kind: str) -> str:
        if kind == "int":
            return self.pick(["int4", "int4", "int4", "int8", "int8", "int2"])
        return self.pick(["text", "text", "varchar"]) if kind == "text" else TYPE_OF_KIND[kind]

    def value(self, type_name: str, spread: int = 8) -> str | None:
        if self.chance(0.05):
            return None
        return value(self.random, self.schema.zone, type_name, spread)

    def constant(self, kind: str, spread: int = 8) -> Sql:
        type_name = self.type_of(kind)
        if self.prepared and kind != "char" and self.chance(0.5):
            values = tuple(self.value(type_name, spread) for _ in range(EXECUTIONS_MAX))
            return Parameter(type_name, values)
        return literal(self.value(type_name, spread), type_name)

    def bound(self, column: Input) -> Sql:
        """A constant to compare the column with, often of another type."""
        if column.kind not in NUMBERS and not self.prepared and self.chance(0.4):
            return quote(self.value(TYPE_OF_KIND[column.kind]))
        if column.kind == "int" and self.chance(0.03):
            return self.pick(["9223372036854775807", "'-9223372036854775808'::int8", "1e30"])
        return self.constant(self.comparable_kind(column.kind), column.spread)

    def one_of(self, type_name: str, texts: list[str]) -> Sql:
        """One of the texts, or a parameter that takes several of them."""
        if self.prepared and self.chance(0.7):
            return Parameter(type_name, tuple(self.random.choices(texts, k=EXECUTIONS_MAX)))
        text = self.pick(texts)
        return text if type_name == "int8" else quote(text)

    def array(self, column: Input) -> Sql:
        type_name = self.type_of(self.comparable_kind(column.kind)).replace("char(3)", "bpchar")

        def text() -> str | None:
            items = [self.value(type_name, column.spread) for _ in range(self.random.randint(0, 5))]
            quoted = ("NULL" if item is None else f'"{item}"' for item in items)
            return None if self.chance(0.04) else "{" + ",".join(quoted) + "}"

        if self.prepared:
            return Parameter(f"{type_name}[]", tuple(text() for _ in range(EXECUTIONS_MAX)))
        return literal(text(), f"{type_name}[]")

    def expression(self, scope: Scope, kind: str, depth: int = 1) -> Sql:
        null = f"NULL::{TYPE_OF_KIND[kind]}"
        shape = "leaf"
        if depth > 0:
            subquery = 1.2 * (scope.nesting > 0)
            shape = self.choose(leaf=6, function=2, coalesce=1.5, case=1, subquery=subquery)

        def operand(of: str = kind) -> Sql:
            return self.expression(scope, of, depth - 1)

        if shape == "subquery":
            return form("{}", self.scalar_subquery(scope, kind), to=(null,))
        if shape == "function" and kind == "bool":
            return form("({})", self.condition(scope, depth - 1), to=(null,))
        if shape == "function" and kind in FUNCTIONS:
            text, kinds = self.pick(FUNCTIONS[kind])
            same = tuple(at for at, of in enumerate(kinds.split()) if of == kind)
            return form(text, *map(operand, kinds.split()), to=(null, *same))
        if shape == "coalesce":
            name = self.choose(COALESCE=5, NULLIF=1, GREATEST=1, LEAST=1)
            second = self.constant(kind) if self.chance(0.6) else operand()
            return form(name + "({}, {})", operand(), second, to=(0, 1))
        if shape == "case":
            test, otherwise = self.condition(scope, depth - 1), optional(" ELSE {}", operand())
            return form("CASE WHEN {} THEN {}{} END", test, operand(), otherwise, to=(null, 1))
        inputs = scope.outer if scope.outer and self.chance(0.1) else scope.inputs
        matching = [column for column in inputs if column.kind == kind]
        if matching and self.chance(0.92):
            return form("{}", self.pick(matching).sql, to=(null,))
        return self.constant(kind)

    def operand(self, scope: Scope) -> Input:
        """Mostly a plain input, sometimes an expression."""
        column = self.input(scope)
        if self.chance(0.75):
            return column
        return Input(self.expression(scope, column.kind), column.kind)

    def pair(self, left: list[Input], right: list[Input]) -> tuple[Input, Input] | None:
        """Two inputs that can be compared, one from each list."""
        for column in self.random.sample(left, len(left)):
            kinds = FAMILY[column.kind] if self.chance(0.5) else (column.kind,)
            partners = [other for other in right if other.kind in kinds and other is not column]
            if partners:
                return column, self.pick(partners)
        return None

    def compare(self, left: Sql, operator: str, right: Sql) -> Sql:
        if self.chance(0.2):
            left, right = right, left
        return form("({} " + operator + " {})", left, right)

    def link(self, left: list[Input], right: list[Input], operator: str = "=") -> Sql:
        pair = self.pair(left, right)
        return self.compare(pair[0].sql, operator, pair[1].sql) if pair else "true"

    def condition(self, scope: Scope, depth: int = 1) -> Sql:
        shape = self.choose(
            column=8,
            columns=2,
            index=4 * bool(scope.paths),
            constant=0.2,
            subquery=3.5 * (scope.nesting > 0),
            either=2.5 * depth,
            common=0.8 * depth,
            negated=1.2 * depth,
        )

        def part() -> Sql:
            return self.condition(scope, depth - 1)

        if shape == "column":
            return self.test(self.operand(scope))
        if shape == "columns":
            operator = self.pick([*COMPARISONS, "IS DISTINCT FROM", "IS NOT DISTINCT FROM"])
            return self.link([self.operand(scope)], scope.inputs + scope.outer, operator)
        if shape == "index":
            return self.index_condition(self.pick(scope.paths))
        if shape == "constant":
            return self.pick(["true", "false", "NULL::bool", "(1 = 1)", self.constant("bool")])
        if shape == "subquery":
            return self.subquery_condition(scope)
        if shape == "either":
            parts = [part() for _ in range(self.pick([2, 2, 3]))]
            return form("({})", joined(self.pick([" OR ", " OR ", " OR ", " AND "]), parts))
        if shape == "common":
            return self.or_with_common_term(part(), replace(scope, nesting=0))
        text = self.pick(["(NOT {})", "(NOT {})", "({} IS NOT TRUE)", "({} IS NOT FALSE)"])
        return form(text, part(), to=(0,))

    def or_with_common_term(self, common: Sql, scope: Scope) -> Sql:
        arms = [joined(" AND ", [common, self.condition(scope, 0)]) for _ in range(2)]
        arms += self.pick([[], [], [], [common], [self.condition(scope, 0)]])
        return form("({})", joined(" OR ", arms))

    def test(self, column: Input) -> Sql:
        """A condition on one value, of the shapes that an index can serve and their negations."""
        shape = self.choose(
            compare=6,
            null=2.5,
            between=1.5,
            among=2,
            array=2 if self.prepared else 0.7,
            pattern=6 * (column.kind in STRINGS),
            truth=8 * (column.kind == "bool"),
        )
        sql, negation = column.sql, "NOT " * self.chance(0.2)
        if shape == "compare":
            return self.compare(sql, self.pick(COMPARISONS), self.bound(column))
        if shape == "null":
            return form(self.pick(["({} IS NULL)", "({} IS NOT NULL)"]), sql)
        if shape == "between":
            text = "({} " + negation + "BETWEEN " + "SYMMETRIC " * self.chance(0.3) + "{} AND {})"
            return form(text, sql, self.bound(column), self.bound(column))
        if shape == "among":
            items = [self.bound(column) for _ in range(self.pick([1, 2, 3, 3, 5, 12]))]
            return form("({} " + negation + "IN ({}))", sql, joined(", ", items))
        if shape == "array":
            operator = self.pick(["= ANY"] * 5 + ["<> ALL", "< ANY", ">= ALL"])
            return form("({} " + operator + " ({}))", sql, self.array(column))
        if shape == "truth":
            return form(self.pick(["{}", "(NOT {})", "({} IS TRUE)", "({} IS NOT FALSE)"]), sql)
        operator = self.pick(["LIKE"] * 5 + ["~"] * 3 + ["NOT LIKE", "ILIKE", "~*"])
        pattern = self.one_of("text", REGEXES if "~" in operator else LIKE_PATTERNS)
        return form("({} " + operator + " {})", sql, pattern)

    def index_condition(self, path: Path) -> Sql:
        """Equalities on a prefix of the index and a test of the next key, or a keyset page."""
        keys = path.keys
        terms: list[Sql] = []
        if path.index.condition and self.chance(0.8):
            column, test = path.index.condition
            if self.chance(0.3):
                # A near miss, which may or may not imply the index's condition.
                test = test.replace(" > ", " >= ").replace(" <= ", " < ")
            terms.append(f"{path.alias}.{column}{test}")
        fixed = self.random.randrange(len(keys)) if self.chance(0.5) else 0
        for key in keys[:fixed]:
            is_equal = self.chance(0.7)
            terms.append(
                self.compare(key.sql, "=", self.bound(key)) if is_equal else self.test(key)
            )
        rest = keys[fixed:]
        if len(rest) > 1 and self.chance(0.4):
            row = ", ".join(["{}"] * len(rest))
            text = f"(({row}) {self.pick(INEQUALITIES * 2 + ['=', '<>'])} ({row}))"
            terms.append(form(text, *(key.sql for key in rest), *map(self.bound, rest)))
        else:
            terms += [self.test(rest[0]) for _ in range(self.pick([1, 1, 1, 2]))]
        return form("({})", joined(" AND ", terms))

    def aggregate(self, scope: Scope, kind: str, in_window: bool = False) -> Sql:
        """An aggregate of that kind whose value does not depend on the order of its rows."""
        local = replace(scope, outer=[], nesting=0)
        extremes = [("min({})", kind), ("max({})", kind)]
        any_kind = self.pick(scope.inputs).kind
        choices = {
            "int": [("count(*)", ""), ("count(*)", ""), ("count({})", any_kind), *extremes],
            "numeric": [("sum({})", "numeric"), ("sum({}::int8)", "int"), *extremes],
            "float": [("sum({})", "float"), *extremes],
            "bool": [("bool_and({})", kind), ("bool_or({})", kind)],
        }.get(kind, extremes)
        if kind == "int":
            choices.append(("sum(({} % 100)::int4)", "int"))
        if not in_window:
            choices += {
                "int": [("count(DISTINCT {})", any_kind)],
                "numeric": [("sum(DISTINCT {})", "numeric"), ("avg({})", "int")],
                "text": [("string_agg({0}, ',' ORDER BY {0})", "text")],
            }.get(kind, [])
        text, of = self.pick(choices)
        arguments = [self.expression(local, of, self.chance(0.4))] if of else []
        is_filtered = not scope.is_grouped and self.chance(0.15)
        only = optional(" FILTER (WHERE {})", self.condition(local, 0)) if is_filtered else ""
        return form("{}{}", form(text, *arguments), only)
