"""What the catalog queries of frameworks about one table cost, in a small and in a large catalog.

Each execution names another table and is sent as text, as the frameworks do. The figure is the servers' CPU time, so both
must run on this machine.
"""

import re
import subprocess
from collections.abc import Callable
from functools import partial

import report
import rounds
from figures import Figure
from schema import APPLICATION_SETUP, APPLICATION_TABLE
from servers import Pair, Server, Session, database
from usage import cpu_seconds

SIZES = (400, 4000)
EXECUTIONS = 200
TABLES_PER_TRANSACTION = 50
RATIO_MAX = 3.0

QUERIES = {
    "columns": """
        SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), a.attnotnull,
            c.collname, col_description(a.attrelid, a.attnum), a.attidentity
        FROM pg_attribute a
        LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
        LEFT JOIN pg_type t ON t.oid = a.atttypid
        LEFT JOIN pg_collation c ON c.oid = a.attcollation AND a.attcollation <> t.typcollation
        WHERE a.attrelid = 't{n}'::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum""",
    "existence": """
        SELECT c.relname FROM pg_class c LEFT JOIN pg_namespace s ON s.oid = c.relnamespace
        WHERE c.relname = 't{n}' AND s.nspname = ANY (current_schemas(false)) AND c.relkind IN ('r', 'p')""",
    "primary key": """
        SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
        WHERE i.indrelid = 't{n}'::regclass AND i.indisprimary""",
    "indexes": """
        SELECT i.relname, x.indisunique, pg_get_indexdef(x.indexrelid), obj_description(i.oid, 'pg_class')
        FROM pg_class t JOIN pg_index x ON x.indrelid = t.oid JOIN pg_class i ON i.oid = x.indexrelid
        LEFT JOIN pg_namespace s ON s.oid = t.relnamespace
        WHERE t.relname = 't{n}' AND NOT x.indisprimary AND s.nspname = ANY (current_schemas(false)) ORDER BY 1""",
    "foreign keys": """
        SELECT k.conname, p.oid::regclass::text, a.attname, b.attname, k.confdeltype
        FROM pg_constraint k JOIN pg_class t ON t.oid = k.conrelid JOIN pg_class p ON p.oid = k.confrelid
        JOIN pg_attribute a ON a.attrelid = t.oid AND a.attnum = k.conkey[1]
        JOIN pg_attribute b ON b.attrelid = p.oid AND b.attnum = k.confkey[1]
        WHERE k.contype = 'f' AND t.relname = 't{n}' ORDER BY 1""",
    "checks": """
        SELECT k.conname, pg_get_constraintdef(k.oid, true) FROM pg_constraint k JOIN pg_class t ON t.oid = k.conrelid
        WHERE k.contype = 'c' AND t.relname = 't{n}'""",
    "sequences": """
        SELECT a.attname, s.relname FROM pg_class s JOIN pg_depend d ON d.objid = s.oid
        JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
        WHERE s.relkind = 'S' AND d.classid = 'pg_class'::regclass AND d.refobjid = 't{n}'::regclass ORDER BY 1""",
    "information_schema": """
        SELECT column_name, data_type, is_nullable, column_default FROM information_schema.columns
        WHERE table_schema = 'public' AND table_name = 't{n}' ORDER BY ordinal_position""",
}


def run(servers: Pair[Server]) -> None:
    for size in SIZES:
        title, times = f"CPU time among {size:,} tables", {}
        with database(servers, f"catalog_{size}", loader(size)) as inside:
            sessions = Pair(*map(Session, inside))
            for name, query in QUERIES.items():
                if sessions.postgresql.query(query.format(n=0)) != sessions.shanghai.query(query.format(n=0)):
                    report.problem(f"{title}: {name}", "the answers DIFFER")
                seconds = rounds.on_both(sessions, partial(cost, query, size), is_cached=True)
                times[name] = Figure(f"{title}: {name}", "s", seconds.shanghai, seconds.postgresql, is_detail=True)
                report.record(times[name])
        report.summary(title, times, goals=(None, RATIO_MAX))


def loader(size: int) -> Callable[[Pair[Server]], None]:
    def load(servers: Pair[Server]) -> None:
        for session in map(Session, servers):
            session.query(APPLICATION_SETUP)
            for first in range(0, size, TABLES_PER_TRANSACTION):
                numbers = range(first, first + TABLES_PER_TRANSACTION)
                session.query(";".join(APPLICATION_TABLE.format(n=n) for n in numbers))

    return load


def cost(query: str, size: int, session: Session) -> float:
    """CPU seconds of one execution."""
    process = serving_process(session)
    before = cpu_seconds(process)
    for n in range(1, size, size // EXECUTIONS):
        session.query(query.format(n=n))
    return (cpu_seconds(process) - before) / EXECUTIONS


def serving_process(session: Session) -> int:
    if session.name == "postgresql":
        return int(session.connection.backend_pid)
    listener = subprocess.check_output(["ss", "-Hltnp", f"sport = :{session.connection.port.decode()}"], text=True)
    return int(re.findall(r"pid=(\d+)", listener)[0])
