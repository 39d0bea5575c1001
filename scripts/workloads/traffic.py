"""The bytes between nodes for five reports on a table of which the asking node has no replica.

The client and the oracle are in region a, and the table's only replica is in region b. The bytes are all that any two
nodes exchange while a query runs, so they include the traffic of an idle cluster, which is printed too. The goal is for
the execution with the most bytes. The expected answers are computed here.
"""

import hashlib
import re
import time
from collections.abc import Iterable
from decimal import Decimal

import regions
import report
import settings
from figures import Figure, Series
from processes import Programs, wait_until
from servers import Rows, Session

KILOBYTES_MAX = 200
GROUPS = 20
IDLE_SECONDS = 2
PRIME = 1_000_003

SCHEMA = f"""
    CREATE TABLE groups (id int PRIMARY KEY, name text);
    INSERT INTO groups SELECT g, 'group ' || g FROM generate_series(0, {GROUPS - 1}) g;
    CREATE TABLE facts (id int PRIMARY KEY, group_id int, amount numeric(12, 2), note text)
        WITH (replication_factor = 1, replica_localities = 'region=b', leader_localities = 'region=b')"""
LOAD = f"""
    INSERT INTO facts SELECT g, g % {GROUPS}, g * 7919::int8 % {PRIME} * 0.01, upper(md5(g::text))
    FROM generate_series(1, {settings.TRAFFIC_ROWS}) g"""
QUERIES = {
    "count(*)": "SELECT count(*) FROM facts",
    "GROUP BY": "SELECT group_id, count(*), sum(amount) FROM facts GROUP BY group_id ORDER BY group_id",
    "GROUP BY with a join": (
        "SELECT name, count(*), sum(amount) FROM facts JOIN groups ON groups.id = group_id GROUP BY name ORDER BY min(group_id)"
    ),
    "LIKE, counted": "SELECT count(*) FROM facts WHERE lower(note) LIKE '%abc%'",
    "ORDER BY with LIMIT": "SELECT id, amount, note FROM facts ORDER BY amount DESC, id LIMIT 10",
}


def run(programs: Programs) -> None:
    with regions.cluster(programs.binary) as cluster:
        run_all(cluster)


def run_all(cluster: regions.Regions) -> None:
    expected = expected_answers()
    cluster.servers["a"].psql("-c", SCHEMA)
    wait_for_placement(cluster)
    cluster.servers["b"].psql("-c", LOAD, "-c", "ANALYZE")
    wait_for_placement(cluster)
    # The statistics are still on their way to the last replica.
    time.sleep(IDLE_SECONDS)
    before = cluster.bytes_between_nodes()
    time.sleep(IDLE_SECONDS)
    report.line("traffic: idle, kB a second", f"{(cluster.bytes_between_nodes() - before) / IDLE_SECONDS / 1000:.1f}")
    for name in QUERIES:
        if re.search(settings.QUERIES, name):
            measure(cluster, name, expected[name])


def wait_for_placement(cluster: regions.Regions) -> None:
    holder = "ARRAY(SELECT node_id FROM shanghai.nodes WHERE locality = 'region=b')"
    oracle = "SELECT locality FROM shanghai.ranges JOIN shanghai.nodes ON node_id = leader_node WHERE range_id = 1"
    wait_until(cluster.servers["a"], f"bool_and(voters = {holder}) FROM shanghai.ranges WHERE table_name = 'facts'")
    wait_until(cluster.servers["a"], f"({oracle}) = 'region=a'")


def measure(cluster: regions.Regions, name: str, expected: Rows) -> None:
    session = Session(cluster.servers["a"])
    sizes, seconds = [], []
    for _ in range(1 + settings.ROUNDS):
        before, started = cluster.bytes_between_nodes(), time.perf_counter()
        answer = session.query(QUERIES[name])
        seconds.append(time.perf_counter() - started)
        sizes.append((cluster.bytes_between_nodes() - before) / 1000)
        if answer != expected:
            report.problem(name, f"WRONG ANSWER: {answer}, expected {expected}")
            return
    report.record(Figure(f"Traffic between nodes: {name}", "kB", Series(sizes[1:], sizes[0])))
    verdict = report.goal(f"under {KILOBYTES_MAX} kB each time", max(sizes) < KILOBYTES_MAX)
    report.line("  its time [ms]", f"{Series(seconds[1:], seconds[0]).times(1000)}   {verdict}")


def expected_answers() -> dict[str, Rows]:
    ids = range(1, settings.TRAFFIC_ROWS + 1)
    amounts = {key: Decimal(key * 7919 % PRIME).scaleb(-2) for key in ids}
    notes = {key: hashlib.md5(str(key).encode()).hexdigest() for key in ids}
    members = {group: ids[(group - 1) % GROUPS :: GROUPS] for group in range(GROUPS)}
    totals = [(group, len(keys), sum(amounts[key] for key in keys)) for group, keys in members.items() if keys]
    largest = sorted(ids, key=lambda key: -amounts[key])[:10]
    return {
        "count(*)": as_text([(len(ids),)]),
        "GROUP BY": as_text(totals),
        "GROUP BY with a join": as_text((f"group {group}", count, total) for group, count, total in totals),
        "LIKE, counted": as_text([(sum("abc" in note for note in notes.values()),)]),
        "ORDER BY with LIMIT": as_text((key, amounts[key], notes[key].upper()) for key in largest),
    }


def as_text(rows: Iterable[tuple[object, ...]]) -> Rows:
    return [tuple(map(str, row)) for row in rows]
