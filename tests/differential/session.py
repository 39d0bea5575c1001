"""A connection to either server, and answers in a form that can be compared."""

import re
from dataclasses import dataclass, replace

import psycopg
from psycopg import pq
from psycopg.pq.abc import PGresult
from schema import Row, Schema
from tree import Parameter, Statement, form, quote

NUMERIC, FLOAT8, BPCHAR = (psycopg.postgres.types[n].oid for n in ("numeric", "float8", "bpchar"))
CONNECTION_LOST = "08006"
PLAN_LINES_MAX = 10_000
# A quoted literal, or an operator and the integer after it.
OPERAND = re.compile(r"'[^']*'|([-+*/%<>=] ?)(\d+)(?![\w.])")


class ServerError(Exception):
    def __init__(self, state: str, message: str) -> None:
        super().__init__(f"{state} {message}")
        self.state = state
        self.message = message


@dataclass(frozen=True)
class Result:
    tag: str
    types: tuple[int, ...]
    rows: list[Row]


class Session:
    def __init__(self, url: str, settings: list[str], splits: bool = False) -> None:
        self.url = url
        # Whether `install` splits the tables into ranges.
        self.splits = splits
        self.settings = settings
        self.zone = "UTC"
        self.connect()
        # Whether it creates hash-sharded keys, which PostgreSQL lacks.
        self.shards = self.execute("SELECT current_setting('executor', true)").get_value(0, 0) is not None

    def connect(self) -> None:
        self.connection = psycopg.connect(self.url, autocommit=True, client_encoding="UTF8")
        self.address = f"{self.connection.info.host}:{self.connection.info.port}"
        self.apply_settings()
        self.set_zone(self.zone)

    def apply_settings(self) -> None:
        for setting in self.settings:
            self.execute(f"SET {setting}")

    def set_zone(self, zone: str) -> None:
        self.zone = zone
        self.execute(f"SET TimeZone = '{zone}'")

    def install(self, schema: Schema) -> None:
        """Replaces all tables and views."""
        self.execute("SET statement_timeout = '60s'")
        fresh = ["DROP SCHEMA IF EXISTS generated CASCADE", "CREATE SCHEMA generated"]
        try:
            for statement in fresh + schema.statements(self.splits, self.shards):
                self.execute(statement)
        except ServerError as error:
            raise ServerError(error.state, f"{error.message}, in: {statement[:2000]}") from None
        finally:
            self.apply_settings()

    def execute(self, sql: str) -> PGresult:
        if self.connection.pgconn.status != pq.ConnStatus.OK:
            self.connect()
        return checked(self.connection.pgconn.exec_(sql.encode()))

    def roll_back(self) -> None:
        """Ends the open transaction, if there is one."""
        server = self.connection.pgconn
        if server.status == pq.ConnStatus.OK and server.transaction_status != pq.TransactionStatus.IDLE:
            self.execute("ROLLBACK")

    def with_current_rows(self, schema: Schema) -> Schema:
        def rows(table: str) -> tuple[Row, ...]:
            result = self.execute(f"SELECT * FROM {table}")
            columns = range(result.nfields)
            cells = ([result.get_value(row, at) for at in columns] for row in range(result.ntuples))
            return tuple(tuple(None if cell is None else cell.decode() for cell in row) for row in cells)

        return replace(schema, tables=tuple(replace(t, rows=rows(t.name)) for t in schema.tables))

    def plan(self, statement: Statement) -> str:
        explain = replace(statement, sql=form("EXPLAIN {}", statement.sql), checks=(), executions=(0,))
        return "\n".join(str(row[0]) for row in self.answer(explain, PLAN_LINES_MAX)[0].rows)

    def answer(self, statement: Statement, rows_max: int) -> list[Result]:
        """The result of each execution, each followed by those of the statement's checks."""
        parameters: list[Parameter] = []
        sql = statement.render(parameters)
        server = self.connection.pgconn
        if server.status != pq.ConnStatus.OK:
            self.connect()
            server = self.connection.pgconn
        if parameters:
            checked(server.prepare(b"q", sql.encode(), [oid(p.type) for p in parameters]))
        results = []
        try:
            for execution in statement.executions if parameters else statement.executions[:2]:
                if statement.needs_transaction():
                    for write in ("BEGIN", *statement.own_writes):
                        self.execute(write)
                if parameters:
                    texts = (parameter.values[execution] for parameter in parameters)
                    values = [None if text is None else text.encode() for text in texts]
                    # psycopg's annotation forgets that None stands for NULL.
                    result = server.exec_prepared(b"q", values)  # type: ignore[arg-type]
                    results.append(checked(result))
                else:
                    results.append(self.execute(with_other_integers(sql, execution)))
                results += [self.execute(check) for check in statement.checks]
                self.roll_back()
        finally:
            self.roll_back()
            if parameters and server.status == pq.ConnStatus.OK:
                self.execute("DEALLOCATE q")
        if any(result.ntuples > rows_max for result in results):
            raise ServerError("54000", f"more than {rows_max} rows")
        return [decoded(result) for result in results]


def script(statement: Statement) -> list[str]:
    """What `Session.answer` sends, as statements for psql."""
    parameters: list[Parameter] = []
    sql = statement.render(parameters)
    lines = []
    runs = [with_other_integers(sql, execution) for execution in statement.executions[:2]]
    if parameters:
        lines.append(f"PREPARE q({', '.join(p.type for p in parameters)}) AS {sql}")
        runs = [
            f"EXECUTE q({', '.join(quote(p.values[execution]) for p in parameters)})"
            for execution in statement.executions
        ]
    for run in runs:
        transaction = ["BEGIN", *statement.own_writes, run, *statement.checks, "ROLLBACK"]
        lines += transaction if statement.needs_transaction() else [run]
    return lines


def with_other_integers(sql: str, execution: int) -> str:
    """The text of a statement without parameters in one of its executions.

    Shanghai runs a text that differs from an earlier one only in its integer operands with the
    earlier one's plan. Equal integers stay equal, so GROUP BY still finds its expressions, and 3
    and 4 become equal. Zero stays, since it guards divisions.
    """

    def other(match: re.Match[str]) -> str:
        if match[2] is None or int(match[2]) in (0, 4):
            return match[0]
        return f"{match[1]}{int(match[2]) + execution}"

    return OPERAND.sub(other, sql)


def oid(type_name: str) -> int:
    info = psycopg.postgres.types[type_name.removesuffix("[]")]
    return info.array_oid if type_name.endswith("[]") else info.oid


def checked(result: PGresult) -> PGresult:
    if result.status in (pq.ExecStatus.COMMAND_OK, pq.ExecStatus.TUPLES_OK):
        return result
    state = result.error_field(pq.DiagnosticField.SQLSTATE)
    message = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or result.error_message
    raise ServerError(state.decode() if state else CONNECTION_LOST, message.decode().strip())


def decoded(result: PGresult) -> Result:
    types = tuple(result.ftype(column) for column in range(result.nfields))
    rows = [
        tuple(canonical(result.get_value(row, column), of) for column, of in enumerate(types))
        for row in range(result.ntuples)
    ]
    return Result((result.command_status or b"").decode(), types, rows)


def canonical(cell: bytes | None, type_oid: int) -> str | None:
    """One spelling for equal values: GROUP BY, DISTINCT and min may return 1.0 or 1.00."""
    if cell is None:
        return None
    text = cell.decode()
    if type_oid == NUMERIC and "." in text:
        return text.rstrip("0").rstrip(".")
    if type_oid == FLOAT8 and text == "-0":
        return "0"
    return text.rstrip(" ") if type_oid == BPCHAR else text
