"""A vector index beside pgvector's HNSW, both with their defaults, by cosine distance.

Shanghai's inserts count as finished only when the index's queue is empty.
"""

import statistics
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import numpy as np  # type: ignore[import-not-found, unused-ignore]
import psycopg  # type: ignore[import-not-found, unused-ignore]
import report
import rounds
import settings
from figures import Figure, Series
from servers import Pair, Server, Session, database, rows_of

DIMENSIONS = 384
CLUSTERS = 200
# As in real embeddings, a cluster varies mostly along some directions of its own.
DIRECTIONS = 32
NOISE = 0.3
QUERIES = 200
INSERTS = 4000
WRITERS = 4
INDEX = "CREATE INDEX nearest ON items USING hnsw (v vector_cosine_ops)"
SEARCH = "SELECT id FROM items WHERE {} ORDER BY v <=> $1 LIMIT 10"

# One vector in each row, with a length of one.
Matrix = Any


def clustered(count: int, seed: int) -> Matrix:
    random = np.random.default_rng(seed)
    vectors = random.standard_normal((count, DIMENSIONS), dtype=np.float32) * NOISE
    clusters = random.integers(CLUSTERS, size=count)
    for cluster in range(CLUSTERS):
        members = np.flatnonzero(clusters == cluster)
        directions = random.standard_normal((DIRECTIONS, DIMENSIONS)) / DIRECTIONS**0.5
        spread = random.standard_normal((len(members), DIRECTIONS)) @ directions
        vectors[members] += random.standard_normal(DIMENSIONS) + spread
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def binary(vector: Matrix) -> bytes:
    return struct.pack(">hh", len(vector), 0) + bytes(vector.astype(">f4").tobytes())


def load(server: Server, ids: range, vectors: Matrix) -> None:
    statement = "COPY items FROM STDIN (FORMAT binary)"
    with psycopg.connect(server.connection_string) as connection, connection.cursor().copy(statement) as copy:
        copy.set_types(["int4", "int4", "bytea"])
        for number, vector in zip(ids, vectors, strict=True):
            copy.write_row((number, number % 1000, binary(vector)))


def create(server: Server, rows: Matrix) -> None:
    server.psql("-c", "CREATE EXTENSION IF NOT EXISTS vector; DROP TABLE IF EXISTS items")
    server.psql("-c", f"CREATE TABLE items (id int PRIMARY KEY, tag int, v vector({rows.shape[1]}))")
    load(server, range(len(rows)), rows)
    server.psql("-c", "VACUUM ANALYZE items", "-c", "CHECKPOINT")


def search(server: Server, queries: Matrix, condition: str = "true") -> tuple[list[set[int]], float]:
    """The ids for each query, and the queries a second."""
    session, values = Session(server), [binary(query) for query in queries]
    session.prepare(b"search", SEARCH.format(condition).encode())
    began = time.monotonic()
    results = [session.checked(session.connection.exec_prepared(b"search", [value], [1])) for value in values]
    rate = len(values) / (time.monotonic() - began)
    return [{int(row[0] or "") for row in rows_of(result)} for result in results], rate


def rates(server: Server, queries: Matrix) -> Series:
    return rounds.in_turns([server], lambda own: search(own, queries)[1], is_cached=True)[0]


def recall(found: list[set[int]], queries: Matrix, rows: Matrix, tags: int = 1000) -> float:
    """In percent."""
    ids = np.flatnonzero(np.arange(len(rows)) % 1000 < tags)
    exact = (set(ids[np.argpartition(own, -10)[-10:]]) for own in queries @ rows[ids].T)
    return 100 * statistics.mean(len(a & b) / 10 for a, b in zip(found, exact, strict=True))


def await_empty_queue(server: Server) -> None:
    session, began = Session(server), time.monotonic()
    [(query,)] = session.query("SELECT quote_literal(v) FROM items WHERE id = 1")
    explain = "EXPLAIN ANALYZE " + SEARCH.format("true").replace("$1", query or "")
    while server.name == "shanghai" and "queued=0" not in str(session.query(explain)):
        time.sleep(0.02 + (time.monotonic() - began) / 4)


def insert(server: Server, first: int, vectors: Matrix) -> None:
    def write(writer: int) -> None:
        session = Session(server)
        session.prepare(b"insert", b"INSERT INTO items VALUES ($1, $1 % 1000, $2)")
        for at in range(writer, len(vectors), WRITERS):
            values = [struct.pack(">i", first + at), binary(vectors[at])]
            session.checked(session.connection.exec_prepared(b"insert", values, [1, 1]))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    await_empty_queue(server)


def beside_pgvector(name: str, unit: str, values: Pair[Series]) -> Figure:
    return Figure(name, unit, values.shanghai, values.postgresql, against="pgvector")


def compare(servers: Pair[Server], vectors: Matrix) -> Matrix:
    """Returns the rows that the table then has."""
    queries, rows, later = vectors[:QUERIES], vectors[QUERIES:-INSERTS], vectors[-INSERTS:]
    for server in servers:
        create(server, rows)
    builds = rounds.on_both(servers, lambda own: rounds.seconds_of(partial(own.psql, "-c", INDEX)), 1)
    report.record(beside_pgvector(f"Build on {len(rows):,} vectors", "s", builds), at_most=1)
    speeds = rounds.on_both(servers, lambda own: search(own, queries)[1], is_cached=True)
    report.record(beside_pgvector("Queries from one client", "queries/s", speeds), at_least=0.7)
    recalls = rounds.on_both(servers, lambda own: recall(search(own, queries)[0], queries, rows), 1)
    report.record(beside_pgvector("Recall of the ten nearest", "%", recalls), at_least=0.97)
    for tags in (100, 10, 1):
        name = f"Recall with a filter that keeps {tags / 10:g} %"
        for server, column, goal in ((servers.shanghai, "Shanghai", 85), (servers.postgresql, "pgvector", None)):
            found, rate = search(server, queries[:40], f"tag < {tags}")
            report.value(name, "%", [recall(found, queries[:40], rows, tags)], column, at_least=goal)
            fewest = min(map(len, found))
            verdict = report.goal("ten rows", fewest == 10) if goal else ""
            report.line("  its answers", f"at least {fewest} rows, {1000 / rate:.1f} ms   {verdict}")
    inserts = rounds.on_both(servers, lambda own: INSERTS / rounds.seconds_of(partial(insert, own, len(rows), later)), 1)
    report.record(beside_pgvector(f"Inserts from {WRITERS} clients", "rows/s", inserts), at_least=1)
    return vectors[QUERIES:]


def replace_half(server: Server, rows: Matrix) -> None:
    ids = range(0, len(rows), 2)
    new = clustered(len(ids) + QUERIES, seed=2)
    queries = np.concatenate([new[:QUERIES], rows[: 2 * QUERIES : 2]])
    rows[::2] = new[QUERIES:]
    for start in range(0, len(ids), 500):
        part = ids[start : start + 500]
        Session(server).query(f"DELETE FROM items WHERE id BETWEEN {part[0]} AND {part[-1]} AND id % 2 = 0")
        load(server, part, rows[part])
    await_empty_queue(server)
    aged_rates, aged_recall = rates(server, queries), recall(search(server, queries)[0], queries, rows)
    server.psql("-c", "DROP INDEX nearest", "-c", INDEX)
    new_rates, new_recall = rates(server, queries), recall(search(server, queries)[0], queries, rows)
    columns = "After half of the rows are replaced", "A new index"
    report.record(Figure("Recall of the ten nearest", "%", Series([aged_recall]), Series([new_recall]), *columns), at_least=0.9)
    report.record(Figure("Queries from one client", "queries/s", aged_rates, new_rates, *columns))


def grow(small: Server, large: Server) -> None:
    sizes = {large: 10 * settings.VECTOR_ROWS, small: settings.VECTOR_ROWS}
    queries, rows, builds = {}, {}, []
    for server, count in sizes.items():
        queries[server], rows[server] = np.split(clustered(count + QUERIES, seed=1), [QUERIES])
        create(server, rows[server])
        builds.append(Series([rounds.seconds_of(partial(server.psql, "-c", INDEX))]))
    times = rounds.in_turns(sizes, lambda own: 1 / search(own, queries[own])[1], 2 * settings.ROUNDS, is_cached=True)
    recalls = [Series([recall(search(own, queries[own])[0], queries[own], rows[own])]) for own in sizes]
    column, against = (f"{count:,} vectors" for count in sizes.values())
    report.record(Figure("Build", "s", builds[0], builds[1], column, against))
    report.record(Figure("A query", "s", times[0], times[1], column, against), at_most=3)
    report.record(Figure("Recall of the ten nearest", "%", recalls[0], recalls[1], column, against))


def run(servers: Pair[Server]) -> None:
    with database(servers, "vectors", lambda _: None) as inside:
        if settings.VECTOR_FILE:
            compare(inside, np.load(settings.VECTOR_FILE))
        else:
            rows = compare(inside, clustered(QUERIES + settings.VECTOR_ROWS + INSERTS, seed=1))
            replace_half(inside.shanghai, rows)
            with database(servers, "vectors_large", lambda _: None) as large:
                grow(inside.shanghai, large.shanghai)
