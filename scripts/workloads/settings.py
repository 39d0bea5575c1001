"""Sizes and durations, from the environment. docs/performance.md describes them."""

import os

SECONDS_EACH = int(os.environ.get("SECONDS_EACH", "8"))
ROUNDS = int(os.environ.get("ROUNDS", "3"))
SYSBENCH_ROWS = int(os.environ.get("SYSBENCH_ROWS", "100000"))
WAREHOUSES = int(os.environ.get("WAREHOUSES", "4"))
TPCH_SCALE = float(os.environ.get("TPCH_SCALE", "1"))
TPCH_LARGE_SCALE = float(os.environ.get("TPCH_LARGE_SCALE", "10"))
TRAFFIC_ROWS = int(os.environ.get("TRAFFIC_ROWS", "400000"))
EVENT_ROWS = int(os.environ.get("EVENT_ROWS", "5000000"))
CHANGE_SECONDS = int(os.environ.get("CHANGE_SECONDS", "60"))
SHOP_ROWS = int(os.environ.get("SHOP_ROWS", "500000"))
SEARCH_ROWS = int(os.environ.get("SEARCH_ROWS", "500000"))
VECTOR_ROWS = int(os.environ.get("VECTOR_ROWS", "100000"))
VECTOR_FILE = os.environ.get("VECTOR_FILE", "")
TABLES = int(os.environ.get("TABLES", "10000"))
OVERLOAD_SCALE = int(os.environ.get("OVERLOAD_SCALE", "5"))
MIXED_SCALE = int(os.environ.get("MIXED_SCALE", "10"))
SIZE_SCALE = int(os.environ.get("SIZE_SCALE", "100"))
COLD_SECONDS = int(os.environ.get("COLD_SECONDS", "30"))
STEADY_SECONDS = int(os.environ.get("STEADY_SECONDS", "300"))
QUERIES = os.environ.get("QUERIES", "")
QUERY_SECONDS = float(os.environ.get("QUERY_SECONDS", "0.1"))
QUERY_TIMEOUT = float(os.environ.get("QUERY_TIMEOUT", "60"))
KEEP_DATA = os.environ.get("KEEP_DATA") == "1"
