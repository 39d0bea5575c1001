"""Whether a node slows down or grows while a queue, hot counters and a much-updated index get the same work every minute."""

import itertools
import random
import time
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import report
import settings
import usage
from processes import Programs, node
from servers import Session

ROUNDS_PER_SECOND = 150
DEVICES = 2000
COUNTERS = 10
LOAD = f"""
    CREATE TABLE jobs (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, priority int NOT NULL DEFAULT 0, payload text);
    CREATE INDEX ON jobs (priority, id);
    INSERT INTO jobs (payload) SELECT md5(n::text) FROM generate_series(1, 1000) n;
    CREATE TABLE counters (id int PRIMARY KEY, value bigint NOT NULL);
    INSERT INTO counters SELECT n, 0 FROM generate_series(1, {COUNTERS}) n;
    CREATE TABLE devices (id int PRIMARY KEY, seen timestamptz NOT NULL, name text);
    CREATE INDEX ON devices (seen);
    INSERT INTO devices SELECT n, now(), md5(n::text) FROM generate_series(1, {DEVICES}) n"""
# One round. A parameter is a random number from 1 to the one beside its statement.
STATEMENTS = [
    ("INSERT INTO jobs (payload) VALUES (md5($1))", 1000),
    ("DELETE FROM jobs WHERE id = (SELECT id FROM jobs ORDER BY priority, id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING payload", 0),
    ("UPDATE counters SET value = value + 1 WHERE id = $1", COUNTERS),
    ("SELECT sum(value) FROM counters", 0),
    ("UPDATE devices SET seen = now() WHERE id = $1", DEVICES),
    ("SELECT id, name FROM devices ORDER BY seen LIMIT 5", 0),
]


@dataclass(frozen=True)
class Minute:
    processor_seconds: float
    memory_megabytes: float
    disk_megabytes: float


def run(programs: Programs) -> None:
    with TemporaryDirectory() as directory, node([programs.binary], Path(directory)) as started:
        started.server.psql("-c", LOAD, "-c", "ANALYZE")
        session, minutes = Session(started.server), []
        for number, (sql, _) in enumerate(STATEMENTS):
            session.prepare(b"s%d" % number, sql.encode())
        for number in range(1, settings.AGEING_MINUTES + 1):
            [seconds] = usage.cpu_seconds_during([started.pid], lambda: work_for_a_minute(session))
            minutes.append(Minute(seconds, usage.megabytes(started.pid, "RssAnon"), disk_megabytes(Path(directory))))
            report.line(f"Minute {number}", str(minutes[-1]))
        left = session.query("SELECT (SELECT count(*) FROM jobs), sum(value) FROM counters")
        if left != [("1000", str(60 * ROUNDS_PER_SECOND * len(minutes)))]:
            report.problem("Jobs and counts", f"WRONG: {left}")
    summarize(minutes)


def work_for_a_minute(session: Session) -> None:
    """A server that falls behind gets the same work in more time."""
    began = time.monotonic()
    for due in itertools.islice(itertools.count(began, 1 / ROUNDS_PER_SECOND), 60 * ROUNDS_PER_SECOND):
        time.sleep(max(0, due - time.monotonic()))
        for number, (_, highest) in enumerate(STATEMENTS):
            session.execute_prepared(b"s%d" % number, [b"%d" % random.randint(1, highest)] if highest else [])


def disk_megabytes(directory: Path) -> float:
    total = 0
    for path in directory.rglob("*"):
        try:
            total += path.stat().st_blocks * 512
        except FileNotFoundError:
            # A compaction has just replaced it.
            continue
    return total / (1 << 20)


def summarize(minutes: list[Minute]) -> None:
    first, worst = minutes[0].processor_seconds, max(each.processor_seconds for each in minutes)
    report.value("Processor time in the first minute", "s", [first])
    report.value("The worst minute, times the first", "", [worst / first], at_most=1.3)
    third = max(1, len(minutes) // 3)
    for column, part in {"First third": minutes[:third], "Second third": minutes[third : 2 * third], "Last third": minutes[-third:]}.items():
        if part:
            report.value("Most memory", "MB", [max(each.memory_megabytes for each in part)], column)
            report.value("Most disk", "MB", [max(each.disk_megabytes for each in part)], column)
