"""A vector index beside pgvector's HNSW, both with their defaults, by cosine distance.

Shanghai's inserts count as finished only when the index's queue is empty.
"""

import statistics
import struct
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import numpy as np  # type: ignore[import-not-found, unused-ignore]
import psycopg  # type: ignore[import-not-found, unused-ignore]
import report
import settings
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


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def search(server: Server, queries: Matrix, condition: str = "true") -> tuple[list[set[int]], float]:
    """The ids for each query, and the queries a second."""
    session, values = Session(server), [binary(query) for query in queries]
    session.prepare(b"search", SEARCH.format(condition).encode())
    began = time.monotonic()
    results = [session.checked(session.connection.exec_prepared(b"search", [value], [1])) for value in values]
    rate = len(values) / (time.monotonic() - began)
    return [{int(row[0] or "") for row in rows_of(result)} for result in results], rate


def best_rate(server: Server, queries: Matrix) -> float:
    return max(search(server, queries)[1] for _ in range(1 + settings.ROUNDS))


def recall(found: list[set[int]], queries: Matrix, rows: Matrix, tags: int = 1000) -> float:
    ids = np.flatnonzero(np.arange(len(rows)) % 1000 < tags)
    exact = (set(ids[np.argpartition(own, -10)[-10:]]) for own in queries @ rows[ids].T)
    return statistics.mean(len(a & b) / 10 for a, b in zip(found, exact, strict=True))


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


def compare(servers: Pair[Server], vectors: Matrix) -> Matrix:
    """Returns the rows that the table then has."""
    queries, rows, later = vectors[:QUERIES], vectors[QUERIES:-INSERTS], vectors[-INSERTS:]
    for server in servers:
        create(server, rows)
    report.duration("vectors: build", Pair(*(seconds(partial(own.psql, "-c", INDEX)) for own in servers)), 1)
    recalls = Pair(*(100 * recall(search(own, queries)[0], queries, rows) for own in servers))
    report.rate("vectors: recall of the ten nearest, %", recalls, 0.97)
    rates = Pair(*(best_rate(own, queries) for own in servers))
    report.rate("vectors: queries a second", rates, 0.7)
    for tags in (100, 10, 1):
        for server in servers:
            found, rate = search(server, queries[:40], f"tag < {tags}")
            share, fewest = recall(found, queries[:40], rows, tags), min(map(len, found))
            text = f"recall {share:.2f}, at least {fewest} rows, {1000 / rate:.1f} ms"
            if server is servers.shanghai:
                text += "   " + report.bar("ten rows and 0.85", fewest == 10 and share >= 0.85)
            report.line(f"vectors: filter of {tags / 10} %, {server.name}", text)
    inserts = Pair(*(INSERTS / seconds(partial(insert, own, len(rows), later)) for own in servers))
    report.rate("vectors: inserts a second", inserts, 1)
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
    aged, rate = recall(search(server, queries)[0], queries, rows), best_rate(server, queries)
    server.psql("-c", "DROP INDEX nearest", "-c", INDEX)
    fresh = recall(search(server, queries)[0], queries, rows)
    text = f"recall {aged:.3f}, fresh {fresh:.3f}, speed ratio {rate / best_rate(server, queries):.2f}"
    report.line("vectors: half replaced", f"{text}   {report.bar('0.9 of fresh', aged >= 0.9 * fresh)}")


def build(server: Server, count: int) -> tuple[Matrix, float]:
    """Returns queries for the new index, and their rate at the first time."""
    queries, rows = np.split(clustered(count + QUERIES, seed=1), [QUERIES])
    create(server, rows)
    duration = seconds(partial(server.psql, "-c", INDEX))
    found, rate = search(server, queries)
    report.line(f"vectors: {count} rows", f"build {duration:.0f} s, recall {recall(found, queries, rows):.3f}")
    return queries, rate


def grow(small: Server, large: Server) -> None:
    small_queries, small_rate = build(small, settings.VECTOR_ROWS)
    large_queries, large_rate = build(large, 10 * settings.VECTOR_ROWS)
    # In turns, because the machine's speed drifts.
    ratios = [best_rate(small, small_queries) / best_rate(large, large_queries) for _ in range(3 * settings.ROUNDS)]
    ratio = statistics.median(ratios)
    text = f"time ratio {ratio:.2f}, at worst {max(ratios):.2f}, at the first time {small_rate / large_rate:.2f}"
    report.line("vectors: ten times the rows", f"{text}   {report.bar('at most 3', ratio <= 3)}")


def run(servers: Pair[Server]) -> bool:
    with database(servers, "vectors", lambda _: None) as inside:
        if settings.VECTOR_FILE:
            compare(inside, np.load(settings.VECTOR_FILE))
        else:
            rows = compare(inside, clustered(QUERIES + settings.VECTOR_ROWS + INSERTS, seed=1))
            replace_half(inside.shanghai, rows)
            with database(servers, "vectors_large", lambda _: None) as large:
                grow(inside.shanghai, large.shanghai)
    return True
