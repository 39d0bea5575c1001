"""Sizes and durations, from the environment. docs/performance.md describes them."""

import os

# A run saves both.
values: dict[str, str] = {}
changed: list[str] = []


def read(name: str, default: str) -> str:
    values[name] = os.environ.get(name) or default
    if values[name] != default:
        changed.append(name)
    return values[name]


SECONDS_EACH = int(read("SECONDS_EACH", "4"))
ROUNDS = int(read("ROUNDS", "5"))
# For work of which one round takes far longer than SECONDS_EACH.
LONG_ROUNDS = int(read("LONG_ROUNDS", str(min(ROUNDS, 3))))
SCALE = int(read("SCALE", "10"))
CLIENTS = int(read("CLIENTS", "16"))
ROWS = int(read("ROWS", "1000000"))
MIGRATION_ROWS = int(read("MIGRATION_ROWS", "10000000"))
YCSB_ROWS = int(read("YCSB_ROWS", "100000"))
BACKUP_SCALE = int(read("BACKUP_SCALE", "20"))
STANDBY_SCALE = int(read("STANDBY_SCALE", "2"))
STANDBY_RATE = int(read("STANDBY_RATE", "200"))
STANDBY_SECONDS = int(read("STANDBY_SECONDS", "18"))
SYSBENCH_ROWS = int(read("SYSBENCH_ROWS", "100000"))
WAREHOUSES = int(read("WAREHOUSES", "4"))
TPCH_SCALE = float(read("TPCH_SCALE", "1"))
TPCH_LARGE_SCALE = float(read("TPCH_LARGE_SCALE", "10"))
TRAFFIC_ROWS = int(read("TRAFFIC_ROWS", "400000"))
EVENT_ROWS = int(read("EVENT_ROWS", "5000000"))
CHANGE_SECONDS = int(read("CHANGE_SECONDS", "60"))
SHOP_ROWS = int(read("SHOP_ROWS", "500000"))
SEARCH_ROWS = int(read("SEARCH_ROWS", "500000"))
EVERYDAY_ROWS = int(read("EVERYDAY_ROWS", "200000"))
AGEING_MINUTES = int(read("AGEING_MINUTES", "60"))
BACKLOG_CHANGES = int(read("BACKLOG_CHANGES", "5000000"))
VECTOR_ROWS = int(read("VECTOR_ROWS", "100000"))
VECTOR_FILE = read("VECTOR_FILE", "")
TABLES = int(read("TABLES", "10000"))
OVERLOAD_SCALE = int(read("OVERLOAD_SCALE", "5"))
FLOOD_CLIENTS = int(read("FLOOD_CLIENTS", "200"))
MIXED_SCALE = int(read("MIXED_SCALE", "10"))
SIZE_SCALE = int(read("SIZE_SCALE", "100"))
COLD_SECONDS = int(read("COLD_SECONDS", "30"))
STEADY_SECONDS = int(read("STEADY_SECONDS", "300"))
UPTIME_EVENTS = int(read("UPTIME_EVENTS", "30"))
FEED_PARTS = read("FEED_PARTS", "slot large move").split()
QUERIES = read("QUERIES", "")
QUERY_SECONDS = float(read("QUERY_SECONDS", "0.1"))
QUERY_TIMEOUT = float(read("QUERY_TIMEOUT", "60"))
KEEP_DATA = read("KEEP_DATA", "0") == "1"
