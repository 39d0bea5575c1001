"""Backups of pgbench's tables to a local folder: their time beside pg_dump's, their cost to TPC-B, and their memory."""

import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import postgresql
import report
import rounds
import settings
import usage
from processes import Programs
from servers import Pair, Server

REST_SECONDS = 2
# The values of backup_full_interval that make every backup of that kind.
FULL_INTERVALS = {"an incremental": "1d", "a full": "1s"}


def run(programs: Programs) -> None:
    with postgresql.beside_shanghai(programs) as both, TemporaryDirectory() as folder:
        for server in postgresql.servers_of(both):
            server.psql("-c", "CREATE DATABASE bank")
        banks = Pair(*(each.server.with_database("bank") for each in both))
        for bank in banks:
            pgbench.load(bank, settings.BACKUP_SCALE)
        jobs = Jobs(programs, Path(folder))
        for name, job in (("A full backup", jobs.back_up), ("A restore", jobs.restore)):
            report.duration(name, rounds.on_both(banks, partial(jobs.seconds, job), settings.LONG_ROUNDS))
        intervals = [None, *FULL_INTERVALS.values()]
        without, *others = rounds.in_turns(intervals, partial(tpcb, banks.shanghai, Path(folder, "continuous")))
        for kind, rates in zip(FULL_INTERVALS, others, strict=True):
            report.cost(f"TPC-B with {kind} backup every second", rates, without)
        for scale in (settings.BACKUP_SCALE, 10 * settings.BACKUP_SCALE):
            pgbench.load(banks.shanghai, scale)
            for name, job in (("a backup", jobs.back_up), ("a restore", jobs.restore)):
                growth = jobs.megabytes(job, banks.shanghai, both.shanghai.pid)
                report.value(f"Growth of the peak memory during {name}", "MB", [growth], f"Scale {scale}")


@dataclass(frozen=True)
class Jobs:
    programs: Programs
    folder: Path

    def back_up(self, server: Server) -> None:
        if server.name == "postgresql":
            self.call("pg_dump", server, "-Fc", "-f", str(self.folder / "dump"))
        else:
            server.psql("-c", f"BACKUP INTO '{self.folder.as_uri()}/once' FULL")

    def restore(self, server: Server) -> None:
        if server.name == "postgresql":
            server.psql("-c", "CREATE DATABASE restored")
            self.call("pg_restore", server.with_database("restored"), str(self.folder / "dump"))
        else:
            server.psql("-c", f"RESTORE DATABASE bank FROM '{self.folder.as_uri()}/once' AS restored")

    def seconds(self, job: Callable[[Server], None], server: Server) -> float:
        self.prepare(job, server)
        return rounds.seconds_of(partial(job, server))

    def megabytes(self, job: Callable[[Server], None], server: Server, pid: int) -> float:
        """How far the peak of resident memory rises, the node's own write buffers included."""
        self.prepare(job, server)
        usage.reset_peak(pid)
        before = usage.megabytes(pid)
        job(server)
        return usage.megabytes(pid, "VmHWM") - before

    def prepare(self, job: Callable[[Server], None], server: Server) -> None:
        """Undoes what the last round has left, and lets the server finish its writing."""
        if job == self.back_up and server.name == "shanghai":
            shutil.rmtree(self.folder / "once", ignore_errors=True)
        server.psql("-c", "DROP DATABASE IF EXISTS restored", "-c", "CHECKPOINT")
        time.sleep(REST_SECONDS)

    def call(self, program: str, server: Server, *arguments: str) -> None:
        subprocess.run([self.programs.postgresql / program, "-d", server.connection_string, *arguments], check=True)


def tpcb(server: Server, folder: Path, full_interval: str | None) -> float:
    """With a backup every second, unless there is no interval."""
    if full_interval is None:
        return pgbench.tpcb(server)
    back_up = f"BACKUP INTO '{folder.as_uri()}'"
    server.psql("-c", back_up)
    continuous = {"interval": "1s", "retention": "1s", "full_interval": full_interval, "destination": folder.as_uri()}
    for name, value in continuous.items():
        server.psql("-c", f"ALTER SYSTEM SET backup_{name} = '{value}'")
    rate = pgbench.tpcb(server)
    # The second statement waits for the last continuous backup.
    server.psql("-c", "ALTER SYSTEM RESET backup_destination", "-c", back_up)
    return rate
