"""Sessions on the two servers, and a loaded database on each.

Sessions use psycopg's thin wrapper of libpq. Its cursors would cost more than a point read does.
"""

import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Generic, TypeVar

import settings
from psycopg import conninfo, pq  # type: ignore[import-not-found, unused-ignore]

HERE = Path(__file__).parent
QUERY_CANCELED = "57014"

Rows = list[tuple[str | None, ...]]
# libpq's result. Reading its values is slow, so that happens outside the timed section.
Result = Any
T = TypeVar("T")


@dataclass(frozen=True)
class Pair(Generic[T]):
    """One value for each server."""

    postgresql: T
    shanghai: T

    def __iter__(self) -> Iterator[T]:
        return iter((self.postgresql, self.shanghai))


class StatementError(Exception):
    """A server or a load generator reported an error."""

    def __init__(self, server: str, message: str, sqlstate: str = "") -> None:
        super().__init__(f"{server}: {message.strip()}")
        self.sqlstate = sqlstate


@dataclass(frozen=True)
class Server:
    name: str
    connection_string: str

    def with_database(self, database: str) -> "Server":
        return self.with_parameters(dbname=database)

    def with_parameters(self, **parameters: str) -> "Server":
        return Server(self.name, conninfo.make_conninfo(self.connection_string, **parameters))

    def parameter(self, name: str) -> str:
        return str(conninfo.conninfo_to_dict(self.connection_string)[name])

    def psql(self, *arguments: str, directory: Path | None = None) -> None:
        command = ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", self.connection_string, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, cwd=directory, check=False)
        if done.returncode != 0:
            raise StatementError(self.name, done.stderr)


class Session:
    """One connection, whose statements are cancelled after QUERY_TIMEOUT."""

    def __init__(self, server: Server) -> None:
        self.name = server.name
        self.connection = pq.PGconn.connect(server.connection_string.encode())
        if self.connection.status != pq.ConnStatus.OK:
            raise StatementError(self.name, self.connection.error_message.decode())
        self.query(f"SET statement_timeout = {round(settings.QUERY_TIMEOUT * 1000)}")

    def query(self, sql: str) -> Rows:
        return rows_of(self.execute(sql.encode()))

    def execute(self, sql: bytes) -> Result:
        return self.checked(self.connection.exec_(sql))

    def prepare(self, name: bytes, sql: bytes) -> None:
        self.checked(self.connection.prepare(name, sql))

    def execute_prepared(self, name: bytes, values: Sequence[bytes]) -> Result:
        return self.checked(self.connection.exec_prepared(name, values))

    def checked(self, result: Result) -> Result:
        if result.status == pq.ExecStatus.FATAL_ERROR:
            sqlstate = (result.error_field(pq.DiagnosticField.SQLSTATE) or b"").decode()
            raise StatementError(self.name, f"{sqlstate} {result.error_message.decode()}", sqlstate)
        return result


def rows_of(result: Result) -> Rows:
    columns = range(result.nfields)
    values = ((result.get_value(row, column) for column in columns) for row in range(result.ntuples))
    return [tuple(None if value is None else value.decode() for value in row) for row in values]


@contextmanager
def database(servers: Pair[Server], name: str, load: Callable[[Pair[Server]], None]) -> Iterator[Pair[Server]]:
    """A loaded and analyzed database on both servers. KEEP_DATA keeps it for the next run."""
    inside = Pair(*(server.with_database(name) for server in servers))
    drop = f'DROP DATABASE IF EXISTS "{name}"'
    if not (settings.KEEP_DATA and all(map(is_loaded, inside))):
        for server in servers:
            server.psql("-c", drop, "-c", f'CREATE DATABASE "{name}"')
        load(inside)
        for server in inside:
            # PostgreSQL needs VACUUM for index-only scans, and would otherwise write its
            # checkpoint during the measurement.
            server.psql("-c", "VACUUM", "-c", "ANALYZE", "-c", "CHECKPOINT", "-c", "CREATE TABLE loaded (id int)")
    yield inside
    if not settings.KEEP_DATA:
        for server in servers:
            server.psql("-c", f"{drop} WITH (FORCE)")


def is_loaded(server: Server) -> bool:
    try:
        server.psql("-c", "SELECT * FROM loaded")
    except StatementError:
        return False
    return True


def load_files(servers: Pair[Server], script: str, generate: Callable[[Path], None]) -> None:
    """Generates data files once, and runs a psql script in their directory against each server."""
    with TemporaryDirectory() as directory:
        generate(Path(directory))
        for server in servers:
            server.psql("-f", str(HERE.resolve() / script), directory=Path(directory))
