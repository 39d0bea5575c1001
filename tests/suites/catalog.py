"""The suites: where each is installed, the databases that it needs, and the command that runs it.

`scripts/setup-tests suites` installs other projects' tests. Each file in `programs` is a suite too, and is installed when
it is selected. Commands run in the sandbox, where the variables PGHOST, PGPORT, PGUSER and PGDATABASE name the server, and
the files of `config` are in the directory `CONFIG`.
"""

import ast
from dataclasses import dataclass, field
from pathlib import Path

from installation import Installation

HOME = Path.home() / ".cache/shanghai/suites"
SOURCES = HOME / "sources"
PYTHON = HOME / "python"
# The sandbox mounts a directory of the run here.
SCRATCH = Path("/tmp")
CONFIG = SCRATCH / "config"
PROGRAMS = Path(__file__).with_name("programs")


@dataclass(frozen=True)
class Program:
    source: Path
    installation: Installation


@dataclass(frozen=True)
class Suite:
    name: str
    directory: Path
    # "{port}", "{user}" and "{password}" are replaced.
    command: list[str]
    # Created empty before each run. The first is PGDATABASE.
    databases: list[str]
    # Statements for the first database, which the suite's instructions ask for.
    preparation: list[str] = field(default_factory=list)
    # Databases that the suite creates itself, and leaves behind if it is killed.
    own_databases: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)
    # If set, the tests are steps that build on each other: all of them run, and PostgreSQL must pass them all.
    program: Program | None = None


def rails() -> Suite:
    core = """adapter adapter_prevent_writes base batches binary bind_parameter boolean calculations comment date
        date_time_precision defaults explain finder fixtures insert_all locking migration numeric_data persistence
        primary_keys relations schema_dumper time_precision transaction_isolation transactions view
        validations/uniqueness_validation""".split()  # noqa: SIM905
    adapter = sorted(SOURCES.glob("rails/activerecord/test/cases/adapters/postgresql/*_test.rb"))
    files = [f"adapters/postgresql/{path.name.removesuffix('_test.rb')}" for path in adapter]
    # The tests of foreign tables would make the server, which is outside the sandbox, connect to the default socket.
    files = [file for file in files if not file.endswith("/foreign_table")] + ["migration/*", *core]
    libraries = [SOURCES / f"rails/{part}/lib" for part in ("activerecord", "activemodel", "activesupport")]
    libraries += [SOURCES / "rails/activerecord/test", SOURCES / "ruby-concurrent/lib/concurrent-ruby"]
    return Suite(
        "rails",
        SOURCES / "rails/activerecord",
        ["ruby", f"{CONFIG}/rails_reporter.rb", *(f"test/cases/{file}_test.rb" for file in files)],
        ["suites_rails", "suites_rails_2"],
        environment={
            "ARCONN": "postgresql",
            "ARCONFIG": f"{CONFIG}/rails.yml",
            "RUBYLIB": ":".join(map(str, libraries)),
        },
    )


def django(name: str, labels: str) -> Suite:
    """Each group is a suite of its own, because one table that cannot be created fails all tests of a run."""
    options = ["--settings=django_settings", "--noinput", "--parallel=1", "--verbosity=2"]
    return Suite(
        f"django-{name}",
        SOURCES / "django/tests",
        [f"{PYTHON}/bin/python", "runtests.py", *options, *labels.split()],
        ["suites_django", "suites_django_other"],
        own_databases=["test_suites_django", "test_suites_django_other"],
    )


def pytest(*arguments: str) -> list[str]:
    options = ["-p", "pytest_reporter", "-o", f"cache_dir={SCRATCH}/pytest", "--maxfail=0", "--tb=short"]
    return [f"{PYTHON}/bin/pytest", *options, "--continue-on-collection-errors", *arguments]


def sqlalchemy(name: str, keywords: str) -> Suite:
    """Only the tests that use a server."""
    url = "postgresql+psycopg://{user}:{password}@127.0.0.1:{port}/suites_sqlalchemy"
    return Suite(
        f"sqlalchemy-{name}",
        SOURCES / "sqlalchemy",
        pytest(f"--dburi={url}", "--backend-only", "-k", keywords, "test/dialect/postgresql"),
        ["suites_sqlalchemy"],
        preparation=[
            "CREATE SCHEMA test_schema",
            "CREATE SCHEMA test_schema_2",
            "CREATE EXTENSION btree_gist",
            "ALTER DATABASE suites_sqlalchemy SET default_text_search_config = 'pg_catalog.english'",
        ],
    )


def psycopg() -> Suite:
    # Left out: tests for another database, of type annotations and of the client's pool, and those that the suite
    # marks as slow, or as dependent on the machine's speed or on chance.
    ignored = [f"--ignore=tests/{path}" for path in ("crdb", "pool", "test_typing.py")]
    dsn = "host=127.0.0.1 port={port} user={user} dbname=suites_psycopg"
    return Suite(
        "psycopg",
        SOURCES / "psycopg3",
        pytest(f"--test-dsn={dsn}", "-m", "not (mypy or slow or timing or flakey)", *ignored, "tests"),
        ["suites_psycopg"],
    )


def asyncpg() -> Suite:
    # With importlib the tests import the installed package, which is compiled, and not the sources beside them.
    return Suite(
        "asyncpg",
        SOURCES / "asyncpg/tests",
        pytest("--import-mode=importlib", "--ignore=test__sourcecode.py", "."),
        ["suites_asyncpg"],
        # Only Shanghai offers TLS by default, and two tests expect a connection to close sooner than TLS allows.
        environment={"PGSSLMODE": "disable"},
    )


def program(source: Path) -> Suite:
    """Reads the file's constants without running it, since its imports exist only in its own installation."""
    declared = {
        name: ast.literal_eval(statement.value)
        for statement in ast.parse(source.read_text(), source).body
        if isinstance(statement, ast.Assign)
        and (name := ast.unparse(statement.targets[0])) in ("PIP", "NPM", "CONDA", "DEBIAN", "ENVIRONMENT", "DATABASES")
    }
    prefix = HOME / "programs" / source.stem
    packages = {kind: declared.get(kind.upper(), []) for kind in ("pip", "npm", "conda", "debian")}
    environment = {"PROGRAM_PREFIX": str(prefix), "NODE_PATH": f"{prefix}/node_modules", "DO_NOT_TRACK": "1"}
    return Suite(
        f"program-{source.stem.replace('_', '-')}",
        prefix,
        [f"{prefix}/python/bin/python", f"{CONFIG}/program.py", f"{CONFIG}/steps.py"],
        [f"suites_{source.stem}", *declared.get("DATABASES", [])],
        environment=environment | declared.get("ENVIRONMENT", {}),
        program=Program(source, Installation(prefix, **packages)),
    )


DJANGO_QUERIES = """aggregation aggregation_regress annotations bulk_create constraints datetimes db_functions delete
    distinct_on_fields expressions expressions_case expressions_window filtered_relation indexes inspectdb introspection
    lookup model_fields ordering queries select_for_update transactions update"""
SQLALCHEMY_RANGES = "RangeRoundTripTest and not MultiRange"

SUITES = [
    rails(),
    django("postgres", "postgres_tests"),
    django("schema", "schema"),
    django("migrations", "migrations"),
    django("backends", "backends"),
    django("queries", DJANGO_QUERIES),
    # Thousands of tests apply each operator to pairs of ranges. Counted together, they would hide the rest.
    sqlalchemy("dialect", f"not ({SQLALCHEMY_RANGES})"),
    sqlalchemy("ranges", SQLALCHEMY_RANGES),
    psycopg(),
    asyncpg(),
    *map(program, sorted(PROGRAMS.glob("*.py"))),
]
