"""Finds out what a run measures, and on what."""

import hashlib
import os
import platform
import re
import subprocess
from pathlib import Path

import settings
from processes import Programs
from saved_run import Conditions
from servers import HERE

ROOT = HERE.resolve().parent.parent
# Debian's, and that of `make setup-tests`.
POSTGRESQL_DIRECTORIES = (Path("/usr/lib/postgresql/18/bin"), Path("/usr/local/lib/shanghai/postgresql-18/bin"))


class NoPostgresql(Exception):
    pass


def postgresql_directory() -> Path:
    if named := os.environ.get("PG_BIN"):
        return Path(named).resolve()
    return next(filter(Path.is_dir, POSTGRESQL_DIRECTORIES), POSTGRESQL_DIRECTORIES[0])


def current(programs: Programs) -> Conditions:
    binary = Path(programs.binary).read_bytes()
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return Conditions(
        processor=" ".join(re.sub(r"\((R|TM)\)", "", models[0]).split()) if models else platform.machine(),
        cores=len(os.sched_getaffinity(0)),
        memory_gigabytes=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 30,
        postgresql_version=postgresql_version(programs.postgresql),
        binary_sha256=hashlib.sha256(binary).hexdigest(),
        # BOLT adds a section of this name.
        is_laid_out_by_bolt=b".note.bolt_info" in binary,
        settings=settings.values,
        changed_settings=settings.changed,
    )


def postgresql_version(directory: Path) -> str:
    program = directory / "postgres"
    output = subprocess.check_output([program, "--version"], text=True) if program.exists() else ""
    if version := re.search(r" (18\.\d+)", output):
        return version[1]
    raise NoPostgresql(
        f"{directory} has no PostgreSQL 18. Install it, for example from conda-forge, and name its bin directory in PG_BIN."
    )


def commit() -> str:
    return git("rev-parse", "--short=8", "HEAD") or "unknown"


def has_uncommitted_changes() -> bool:
    """Pages do not count: an earlier run may have written them."""
    return bool(git("status", "--porcelain", "--untracked-files=no", "--", ":!*.md"))


def git(*arguments: str) -> str:
    """Empty outside a repository."""
    command = ["git", "--no-optional-locks", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
