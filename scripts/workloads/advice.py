"""How near the index advisor comes to the web shop's own indexes.

Two databases on one node get the same shop. One loses its secondary indexes, runs the queries, and follows the advice.
Then the two take turns.
"""

import random
from collections.abc import Iterator, Sequence

import queries
import report
import rounds
import settings
from figures import Figure
from processes import Programs, cluster
from servers import Pair, Server, Session, load_files
from shop import PROTOCOLS
from shop_data import Shop

# Of each query, before the advice is read.
RECORDED_EXECUTIONS = 10
SLOWDOWN_MAX = 1.5
SECONDARY_INDEXES = (
    "SELECT indexrelid::regclass FROM pg_index JOIN pg_class ON pg_class.oid = indrelid "
    "WHERE relnamespace = 'public'::regnamespace AND NOT indisprimary"
)


def run(programs: Programs) -> None:
    with cluster(programs.binary, 1) as [node]:
        compare(node.server, Shop(settings.SHOP_ROWS))


def compare(server: Server, shop: Shop) -> None:
    asked = queries.read("shop_queries.sql")
    server.psql("-c", "CREATE DATABASE original", "-c", "CREATE DATABASE advised")
    original, advised = server.with_database("original"), server.with_database("advised")
    # The first of a pair is the baseline.
    both = Pair(original, advised)
    load_files(both, "shop_load.sql", shop.write)
    for each in both:
        each.psql("-c", "ANALYZE")
    session = Session(advised)
    dropped = drop_secondary_indexes(session)
    for query in asked:
        for text in executions(query, shop, RECORDED_EXECUTIONS):
            session.query(text)
    seconds = rounds.seconds_of(lambda: session.query("SELECT count(*) FROM shanghai.index_advice"))
    for statement in follow_advice(session):
        report.line("Advice", statement)
    report.value("Secondary indexes", "indexes", [dropped], "Original")
    report.value("Secondary indexes", "indexes", [len(session.query(SECONDARY_INDEXES))], "Advised", at_most=dropped)
    report.value("Reading the advice", "s", [seconds], "Advised")
    for protocol, prepared in PROTOCOLS.items():
        time_queries(f"Web shop, {protocol}", both, asked, shop, prepared)


def time_queries(title: str, both: Pair[Server], asked: Sequence[queries.Query], shop: Shop, prepared: bool) -> None:
    times = {}
    for query in asked:
        name = f"{title}: {query.name}"
        try:
            original, advised = queries.Measurement(both, query, shop.parameters(), prepared).series()
        except queries.DifferentAnswers as difference:
            report.problem(name, str(difference))
            continue
        times[query.name] = Figure(name, "s", advised, original, "Advised", "Original", is_detail=True)
        report.record(times[query.name])
    report.summary(title, times, total=True, goals=(SLOWDOWN_MAX, SLOWDOWN_MAX))


def executions(query: queries.Query, shop: Shop, count: int) -> Iterator[str]:
    """The query with literals, which are the same at every call."""
    draw, parameters = random.Random(query.name), shop.parameters()
    for _ in range(count):
        drawn = {name: parameters[name](draw) for name in dict.fromkeys(queries.PARAMETER.findall(query.sql))}
        yield queries.filled(b"", query.sql, drawn).text.decode()


def drop_secondary_indexes(session: Session) -> int:
    names = session.query(SECONDARY_INDEXES)
    for (name,) in names:
        session.query(f"DROP INDEX {name}")
    return len(names)


def follow_advice(session: Session) -> list[str]:
    """Runs every statement that the advice has, and returns them."""
    statements = [str(statement) for (statement,) in session.query("SELECT statement FROM shanghai.index_advice")]
    for statement in statements:
        session.query(statement)
    return statements
