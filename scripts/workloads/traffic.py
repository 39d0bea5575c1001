#!/usr/bin/python3 -B
"""The bytes between nodes for five reports on a table of which the asking node has no replica.

The client and the oracle are in region a, and the table's only replica is in region b. The bytes are all that any two
nodes exchange while a query runs, so they include the traffic of an idle cluster, which is printed too. The bar is for
the execution with the most bytes. The expected answers are computed here.
"""

import argparse
import hashlib
import re
import sys
import time
from collections.abc import Iterable
from decimal import Decimal

import regions
import report
import settings
from processes import wait_until
from servers import Rows, Session, StatementError

BYTES_MAX = 200_000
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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    try:
        with regions.cluster(parser.parse_args().binary) as cluster:
            return 0 if run(cluster) else 1
    except StatementError as error:
        print(f"traffic FAILED: {error}")
        return 1


def run(cluster: regions.Regions) -> bool:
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
    right = [measure(cluster, name, expected[name]) for name in QUERIES if re.search(settings.QUERIES, name)]
    return all(right)


def wait_for_placement(cluster: regions.Regions) -> None:
    holder = "ARRAY(SELECT node_id FROM shanghai.nodes WHERE locality = 'region=b')"
    oracle = "SELECT locality FROM shanghai.ranges JOIN shanghai.nodes ON node_id = leader_node WHERE range_id = 1"
    wait_until(cluster.servers["a"], f"bool_and(voters = {holder}) FROM shanghai.ranges WHERE table_name = 'facts'")
    wait_until(cluster.servers["a"], f"({oracle}) = 'region=a'")


def measure(cluster: regions.Regions, name: str, expected: Rows) -> bool:
    """Returns whether every answer was right."""
    session = Session(cluster.servers["a"])
    sizes, seconds = [], []
    for _ in range(1 + settings.ROUNDS):
        before, started = cluster.bytes_between_nodes(), time.perf_counter()
        answer = session.query(QUERIES[name])
        seconds.append(time.perf_counter() - started)
        sizes.append(cluster.bytes_between_nodes() - before)
        if answer != expected:
            report.line(f"traffic: {name}", f"WRONG ANSWER: {answer}, expected {expected}")
            return False
    first = f"first {sizes[0] / 1000:8.1f} kB {seconds[0] * 1000:6.0f} ms"
    later = f"later at most {max(sizes[1:]) / 1000:8.1f} kB, at best {min(seconds[1:]) * 1000:6.0f} ms"
    verdict = report.bar(f"under {BYTES_MAX // 1000} kB", max(sizes) < BYTES_MAX)
    report.line(f"traffic: {name}", f"{first}   {later}   {verdict}")
    return True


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


if __name__ == "__main__":
    sys.exit(main())
