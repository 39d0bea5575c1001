"""Checks that stored definitions keep their meaning, with PostgreSQL as the reference.

Each seed makes a schema with random definitions, changes the schema and the settings at random,
and compares what the definitions do on both servers. After a batch of seeds, Shanghai's pg_dump
is restored on both servers and compared again. Prints each difference as a script for psql. Exits
with 1 if there is a difference, and with 2 if the run itself fails. Policies need a cluster whose
setting `privileges` is `enforced`.
"""

import argparse
import re
import secrets
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field

import psycopg
from psycopg import pq
from psycopg.conninfo import make_conninfo
from scenario import CHANGES_PER_SEED, DEFINITIONS_PER_SEED, KINDS, SCHEMA, Scenario

UNSUPPORTED = "0A000"
DEPENDENT_OBJECTS = "2BP01"
# What PostgreSQL reports for a dump whose text no longer finds one function.
AMBIGUOUS_CALL = "is not unique"
EXPIRY_OPTIONS = re.compile(rb"WITH \(ttl_expiration_expression=.*?ttl_pause='true'\)", re.DOTALL)
# PostgreSQL refuses some random definitions.
CANDIDATES_MAX = 50


@dataclass(frozen=True)
class Answer:
    state: str | None
    rows: tuple[str, ...]
    message: str = field(default="", compare=False)


class Server:
    def __init__(self, url: str) -> None:
        self.url = url
        self.connection = psycopg.connect(url, autocommit=True, client_encoding="UTF8")

    def close(self) -> None:
        self.connection.close()

    def run(self, sql: str) -> Answer:
        """The SQLSTATE of an error, or the rows of the last statement in any order."""
        result = self.connection.pgconn.exec_(sql.encode())
        if self.connection.pgconn.status != pq.ConnStatus.OK:
            raise psycopg.OperationalError(f"the connection was lost in: {sql}")
        if state := result.error_field(pq.DiagnosticField.SQLSTATE):
            return Answer(state.decode(), (), result.error_message.decode().strip())
        cells = range(result.nfields)
        rows = (repr([result.get_value(row, at) for at in cells]) for row in range(result.ntuples))
        return Answer(None, tuple(sorted(rows)))

    def must_run(self, sql: str) -> None:
        if (answer := self.run(sql)).state:
            raise psycopg.OperationalError(f"{answer.message}, in: {sql}")

    def probe(self, sql: str) -> Answer:
        answer = self.run(f"BEGIN; {sql}")
        self.run("ROLLBACK")
        return answer


@contextmanager
def scratch_database(server: Server) -> Iterator[Server]:
    name = f"definitions_{secrets.token_hex(4)}"
    server.must_run(f"CREATE DATABASE {name}")
    try:
        with closing(Server(make_conninfo(server.url, dbname=name))) as database:
            yield database
    finally:
        server.run(f"DROP DATABASE {name} WITH (FORCE)")


@dataclass
class Trial:
    """A seed that has run, with all that is needed to probe a copy of its schema."""

    seed: int
    script: list[str] = field(default_factory=list)
    settings: str = ""
    expected: list[tuple[str, Answer]] = field(default_factory=list)


class Difference(Exception):
    pass


def compare(sql: str, expected: Answer, found: Answer) -> None:
    if expected != found:
        raise Difference(f"{sql}\nPostgreSQL: {expected}\nShanghai:   {found}")


def dump(server: Server) -> bytes:
    """Without owners: the two servers have different superusers."""
    return subprocess.run(["pg_dump", "--no-owner", server.url], check=True, stdout=subprocess.PIPE).stdout


def restore(script: bytes, server: Server) -> list[str]:
    """Returns the errors."""
    command = ["psql", "-X", "-q", server.url]
    log = subprocess.run(command, input=script, check=True, capture_output=True).stderr.decode()
    return [line for line in log.splitlines() if "ERROR" in line]


class Run:
    def __init__(self, reference: Server, shanghai: Server, reader: str) -> None:
        self.servers = reference, shanghai
        self.reader = reader
        self.counts: Counter[str] = Counter()
        self.kinds: set[str] = set()

    def report(self, trial: Trial, when: str, difference: Difference) -> None:
        self.counts["differences"] += 1
        print(f"-- DIFFERENCE {when}: --seed {trial.seed} --seeds 1")
        print(*(f"{sql.strip()};" for sql in trial.script), sep="\n")
        print(*(f"-- {line}" for line in str(difference).splitlines()), "", sep="\n", flush=True)

    def batch(self, seeds: range, with_dump: bool) -> None:
        with ExitStack() as stack:
            reference, shanghai = (stack.enter_context(scratch_database(own)) for own in self.servers)
            trials = []
            for seed in seeds:
                trial = Trial(seed)
                self.counts["seeds"] += 1
                try:
                    self.play(trial, reference, shanghai)
                    trials.append(trial)
                except Difference as difference:
                    self.report(trial, "after changes", difference)
            if with_dump:
                self.check_dump(trials, reference, shanghai)

    def play(self, trial: Trial, reference: Server, shanghai: Server) -> None:
        scenario = Scenario(trial.seed, self.reader)
        names = scenario.names

        def apply(template: str) -> bool:
            """Runs a statement on both servers, unless PostgreSQL refuses it."""
            sql = names.fill(template)
            # Shanghai also refuses to drop a column of a row that a definition reads whole.
            if " DROP " in sql and shanghai.probe(sql).state == DEPENDENT_OBJECTS:
                return False
            if (expected := reference.run(sql)).state:
                return False
            trial.script.append(sql)
            compare(sql, expected, shanghai.run(sql))
            return True

        if not apply(f"SET search_path = {{s}}; {scenario.settings()}; {SCHEMA}"):
            raise psycopg.OperationalError(f"PostgreSQL refuses the schema of seed {trial.seed}")
        # Consecutive seeds go through all kinds.
        kind = list(KINDS)[trial.seed % len(KINDS)]
        candidates = (scenario.definition(0, kind) for _ in range(CANDIDATES_MAX))
        if not (first := next((own for own in candidates if apply(own.sql)), None)):
            raise psycopg.OperationalError(f"PostgreSQL refuses every {kind} of seed {trial.seed}")
        others = [scenario.definition(number) for number in range(1, DEFINITIONS_PER_SEED)]
        definitions = [first, *(own for own in others if apply(own.sql))]
        self.kinds.add(kind)
        self.counts["definitions"] += len(definitions)
        trial.settings = f"{scenario.settings()}; SET search_path = {scenario.random.choice(['public', '{s}'])}"
        apply(trial.settings)
        for _ in range(CHANGES_PER_SEED):
            change = scenario.change()
            if apply(change.sql):
                self.counts["changes"] += 1
                names.update([change.renames] if change.renames else [])
        trial.settings = names.fill(trial.settings)
        for probe in dict.fromkeys(names.fill(sql) for own in definitions for sql in own.probes):
            expected = reference.probe(probe)
            # PostgreSQL cannot plan every full join.
            if expected.state == UNSUPPORTED:
                continue
            trial.expected.append((probe, expected))
            self.counts["probes"] += 1
            self.counts["probes with rows"] += bool(expected.rows)
            compare(probe, expected, shanghai.probe(probe))

    def check_dump(self, trials: list[Trial], reference: Server, shanghai: Server) -> None:
        # PostgreSQL's own dump cannot tell a call from one of a later overload.
        with scratch_database(self.servers[0]) as copy:
            restore(dump(reference), copy)
            trials = [trial for trial in trials if not self.first_difference(trial, copy)]
        self.counts["seeds restored"] += len(trials)
        script = dump(shanghai)
        for server, name in zip(self.servers, ("PostgreSQL", "Shanghai")):
            with scratch_database(server) as copy:
                suited = EXPIRY_OPTIONS.sub(b"", script) if name == "PostgreSQL" else script
                errors = [line for line in restore(suited, copy) if AMBIGUOUS_CALL not in line]
                for trial in trials:
                    if difference := self.first_difference(trial, copy):
                        detail = Difference("\n".join([str(difference), *errors[:10]]))
                        self.report(trial, f"after pg_dump and a restore on {name}", detail)

    def first_difference(self, trial: Trial, copy: Server) -> Difference | None:
        copy.must_run(trial.settings)
        try:
            for probe, expected in trial.expected:
                compare(probe, expected, copy.probe(probe))
        except Difference as difference:
            return difference
        return None


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--reference", required=True, metavar="URL", help="PostgreSQL")
    add("--shanghai", required=True, metavar="URL")
    add("--seed", type=int, default=1, help="the first seed (default: 1)")
    add("--seeds", type=int, default=20, help="how many to run (default: 20)")
    add("--batch", type=int, default=10, help="seeds in one database (default: 10)")
    add("--dump-every", type=int, default=1, metavar="N", help="dump each Nth batch; that takes half its time")
    add("--differences", type=int, default=3, help="stop after the batch with this many (default: 3)")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    started, end = time.monotonic(), arguments.seed + arguments.seeds
    reader = f"definitions_{secrets.token_hex(4)}"
    try:
        with ExitStack() as stack:
            urls = arguments.reference, arguments.shanghai
            servers = [stack.enter_context(closing(Server(url))) for url in urls]
            for server in servers:
                server.must_run(f"CREATE ROLE {reader}")
                stack.callback(server.run, f"DROP ROLE {reader}")
            run = Run(servers[0], servers[1], reader)
            for number, first in enumerate(range(arguments.seed, end, arguments.batch)):
                seeds = range(first, min(first + arguments.batch, end))
                run.batch(seeds, with_dump=number % arguments.dump_every == 0)
                counts = ", ".join(f"{count} {what}" for what, count in run.counts.items())
                print(f"-- {counts}, {time.monotonic() - started:.0f} s", flush=True)
                if run.counts["differences"] >= arguments.differences:
                    break
    except (psycopg.Error, subprocess.CalledProcessError) as error:
        print(f"the run failed: {error}", file=sys.stderr)
        return 2
    print("-- kinds:", *sorted(run.kinds))
    return 1 if run.counts["differences"] else 0
