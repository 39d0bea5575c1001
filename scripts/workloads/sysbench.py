"""sysbench's own OLTP tests, and sysbench as a load generator for other scripts."""

import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import queries
import report
import settings
from figures import Series
from psycopg import conninfo  # type: ignore[import-not-found, unused-ignore]
from servers import Pair, Server, StatementError, database

THREADS = 8
# The tests that write come last, so that the others read the same rows on both servers.
TESTS = ("oltp_read_only", "select_random_ranges", "oltp_read_write", "oltp_write_only", "oltp_insert")
# sysbench discards its answers. These are its kinds of range query, with its bigint parameters.
RANGE = "BETWEEN :low::bigint AND :low::bigint + 99"
ANSWER_CHECKS = (
    queries.Query("sum_range", f"SELECT sum(k) FROM sbtest1 WHERE id {RANGE}"),
    queries.Query("distinct_range", f"SELECT DISTINCT c FROM sbtest1 WHERE id {RANGE} ORDER BY c"),
    queries.Query(
        "two_ranges", f"SELECT count(k) FROM sbtest1 WHERE k {RANGE} OR k {RANGE.replace(':low', ':middle')}"
    ),
)


def run(servers: Pair[Server]) -> None:
    rows = settings.SYSBENCH_ROWS
    size = f"--table-size={rows}"

    def load(empty: Pair[Server]) -> None:
        # Each "prepare" makes different rows, even with a seed, so Shanghai gets a copy of PostgreSQL's.
        call(empty.postgresql, "oltp_read_write", size, "prepare")
        call(empty.shanghai, "oltp_read_write", "--table-size=0", "prepare")
        with TemporaryDirectory() as directory:
            empty.postgresql.psql("-c", r"\copy sbtest1 TO 'rows'", directory=Path(directory))
            empty.shanghai.psql("-c", r"\copy sbtest1 FROM 'rows'", directory=Path(directory))

    with database(servers, f"sysbench_{rows}", load) as loaded:
        parameters: queries.Parameters = {
            "low": lambda random: random.randint(1, rows),
            # sysbench draws most values of k from the middle of the range.
            "middle": lambda random: round(random.gauss(rows / 2, rows / 100)),
        }
        queries.measure("sysbench", loaded, ANSWER_CHECKS, parameters, prepared=True)
        for test in TESTS:
            if test == "oltp_read_write":
                # After the writes the servers hold different rows, which KEEP_DATA must not reuse.
                loaded.postgresql.psql("-c", "DROP TABLE loaded")
            if test == "oltp_insert":
                # The copied rows have not advanced the sequence.
                loaded.shanghai.psql("-c", "SELECT setval('sbtest1_id_seq', max(id)) FROM sbtest1")
            report_rates(f"sysbench `{test}`", rounds(loaded, test, size), is_headline=test == "oltp_read_write")


def rounds(servers: Pair[Server], test: str, *options: str) -> Pair[list[str]]:
    """Runs a test on the servers in turns, with prepared statements. Returns each round's output."""
    outputs: Pair[list[str]] = Pair([], [])
    for _ in range(settings.ROUNDS):
        for server, output in zip(servers, outputs, strict=True):
            load = (f"--threads={THREADS}", f"--time={settings.SECONDS_EACH}", "--db-ps-mode=auto")
            output.append(
                call(server, test, *options, *load, "run", timeout=settings.SECONDS_EACH + settings.QUERY_TIMEOUT)
            )
    return outputs


def report_rates(name: str, outputs: Pair[list[str]], *, is_headline: bool) -> None:
    rates = Pair(*(Series(list(map(rate, each))) for each in outputs))
    report.rate(f"{name}, {THREADS} clients", rates, at_least=1, is_headline=is_headline)
    # A deadlock stalls PostgreSQL's clients for a second, which a reader of the ratio should know.
    conflicts = Pair(*(sum(map(int, re.findall(r"ignored errors: +(\d+)", "".join(each)))) for each in outputs))
    if any(conflicts):
        report.line("  transactions repeated after a conflict", f"Shanghai {conflicts.shanghai}   PostgreSQL {conflicts.postgresql}")


def rate(output: str) -> float:
    """Transactions per second. sysbench repeats one that hits a conflict, and counts it once."""
    return float(re.findall(r"transactions: +\d+ +\(([\d.]+) per sec", output)[0])


def call(server: Server, *arguments: str, timeout: float | None = None) -> str:
    address = conninfo.conninfo_to_dict(server.connection_string)
    options = {"host": "host", "port": "port", "user": "user", "dbname": "db"}
    command = [
        "sysbench",
        "--db-driver=pgsql",
        *(f"--pgsql-{option}={address[key]}" for key, option in options.items()),
    ]
    try:
        done = subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise StatementError(server.name, f"sysbench {arguments[0]} TIMED OUT after {timeout:g} s") from None
    if done.returncode != 0 or "FATAL" in done.stdout:
        raise StatementError(server.name, done.stdout[-2000:] + done.stderr)
    return done.stdout
