"""check_postgres, the checks for Nagios: quiet on a healthy database, and alarmed by the faults that they look for."""

import re

from program import DATABASE, HOST, PORT, USER, expect, run, sql, start

DEBIAN = ["check-postgres"]

# The actions that need no files of the server, standby, pooler or Internet.
HEALTHY = {
    "autovac_freeze": "",
    "backends": "",
    "bloat": "",
    "commitratio": "--warning=0% --critical=0%",
    "connection": "",
    "database_size": "--critical=10GB",
    "disabled_triggers": "",
    "index_size": "--critical=1GB",
    "indexes_size": "--critical=1GB",
    "last_analyze": "--include=stock",
    "prepared_txns": "",
    "query_time": "--critical=10m",
    "relation_size": "--critical=1GB",
    "replication_slots": "--critical=1GB",
    "sequence": "",
    "table_size": "--critical=1GB",
    "timesync": "--warning=60 --critical=120",
    "total_relation_size": "--critical=1GB",
    "txn_idle": "--critical=10m",
    "txn_time": "--critical=10m",
    "txn_wraparound": "",
}
# These need counts of blocks, a VACUUM that has run, and the locks of queries on system relations.
INTERNALS = {"hitratio": "--warning=0% --critical=0%", "last_vacuum": "--include=stock", "locks": ""}
DATABASES = ["suites_check_postgres_copy"]
SCHEMA = """
    CREATE TABLE stock (id smallserial PRIMARY KEY, n int CHECK (n > 0));
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER keep BEFORE INSERT ON stock FOR EACH ROW EXECUTE FUNCTION keep();
    INSERT INTO stock (n) SELECT generate_series(1, 1000);
    VACUUM ANALYZE stock"""


def check(action: str, options: str = "") -> str:
    login = f"--host={HOST} --port={PORT} --dbuser={USER} --dbname={DATABASE}"
    return run(["sh", "-c", f"check_postgres {login} --action={action} {options} 2>&1"], status=None)


def expect_report(action: str, options: str, pattern: str) -> None:
    report = check(action, options)
    assert re.search(pattern, report, re.DOTALL), f"expected {pattern}, got {report}"


def expect_quiet(actions: dict[str, str]) -> None:
    reports = {action: check(action, options) for action, options in actions.items()}
    expect({action: report for action, report in reports.items() if f"{action.upper()} OK" not in report}, {})


def test_healthy_database() -> None:
    sql(SCHEMA)
    expect_quiet(HEALTHY)


def test_internals() -> None:
    expect_quiet(INTERNALS)


def test_statistics() -> None:
    expect_report("dbstats", "", rf"commits:[1-9]\d* .*dbname:{DATABASE}")
    expect_report("settings_checksum", "--critical=0", "checksum: [0-9a-f]{32}")


def test_table_over_its_size() -> None:
    expect_report("table_size", "--critical=1kB --include=stock", "CRITICAL.*stock")


def test_same_schema() -> None:
    sql(SCHEMA, DATABASES[0])
    expect_report("same_schema", f"--dbname={DATABASES[0]}", "SAME_SCHEMA OK")
    sql("ALTER TABLE stock ADD extra text", DATABASES[0])
    expect_report("same_schema", f"--dbname={DATABASES[0]}", "CRITICAL.*stock.extra")


def test_sequence_near_its_end() -> None:
    sql("SELECT setval('stock_id_seq', 32000)")
    expect_report("sequence", "", r"CRITICAL.*stock_id_seq=98% \(calls left=767\)")


def test_disabled_trigger() -> None:
    sql("ALTER TABLE stock DISABLE TRIGGER keep")
    expect_report("disabled_triggers", "--critical=1", "CRITICAL.*stock=>keep")


def test_forgotten_transaction() -> None:
    start(["psql", "-X", "-c", "BEGIN", "-c", "LOCK stock", "-c", r"\! sleep 600"])
    run("sleep 5")
    # Consecutive checks reach different nodes.
    for _ in range(3):
        expect_report("txn_idle", "--critical=2s", "CRITICAL.*longest idle in txn")
    for _ in range(3):
        expect_report("locks", "--critical=accessexclusive=1", "CRITICAL")
