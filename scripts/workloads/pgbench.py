"""pgbench as a load generator."""

import re
import subprocess
from pathlib import Path

import settings
from servers import Server, StatementError

ACCOUNTS_PER_SCALE = 100_000


def load(server: Server, scale: int = settings.SCALE) -> None:
    call(server, "-i", "-q", "-s", str(scale))


def split_tables(server: Server) -> None:
    """Puts the accounts into four ranges and every other table into its own, so that each TPC-B commit spans several."""
    for table in ("accounts", "branches", "tellers", "history"):
        server.psql("-c", f"ALTER TABLE pgbench_{table} SPLIT APART")
    split_accounts(server, 4)


def split_accounts(server: Server, ranges: int) -> None:
    bounds = ", ".join(f"({settings.SCALE * ACCOUNTS_PER_SCALE * at // ranges})" for at in range(1, ranges))
    server.psql("-c", f"ALTER TABLE pgbench_accounts SPLIT AT VALUES {bounds}")


def script(path: Path, text: str, weight: int = 1) -> str:
    """Writes a script, and returns the option that runs it."""
    path.write_text(text + "\n")
    return f"--file={path}@{weight}"


def by_account(statement: str) -> str:
    """A script that gives the statement a random account as `:aid`."""
    return f"\\set aid random(1, {settings.SCALE * ACCOUNTS_PER_SCALE})\n{statement};"


def tpcb(server: Server, seconds: int = settings.SECONDS_EACH) -> float:
    return throughput(server, "--builtin=tpcb-like", seconds=seconds)


def throughput(
    server: Server, *options: str, clients: int = settings.CLIENTS, seconds: int = settings.SECONDS_EACH
) -> float:
    """Transactions a second. The options name the scripts."""
    return rate_in(drive(server, *options, clients=clients, seconds=seconds))


def rate_in(output: str) -> float:
    return float(re.findall(r"^tps = ([\d.]+)", output, re.MULTILINE)[0])


def drive(server: Server, *options: str, clients: int = settings.CLIENTS, seconds: int = settings.SECONDS_EACH) -> str:
    """With prepared statements, unless the options say otherwise. A transaction that is repeated counts once."""
    return call(server, "-n", "-Mprepared", "--max-tries=100", f"-c{clients}", "-j2", f"-T{seconds}", *options)


def call(server: Server, *arguments: str) -> str:
    command = ["pgbench", *arguments, server.connection_string]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise StatementError(server.name, done.stderr[-2000:])
    return done.stdout + done.stderr
