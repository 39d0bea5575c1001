"""Drops the secondary indexes of a small web shop, follows the advice, and compares the keys that each query reads.

    tests/advice/shop.py CONNECTION_STRING [ROWS]

`scripts/bench advice` compares times instead, at full size.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

WORKLOADS = Path(__file__).resolve().parents[2] / "scripts" / "workloads"
sys.path.insert(0, str(WORKLOADS))

import advice
import queries
from servers import Server, Session
from shop_data import Shop

ROWS = 20_000
# Reading so many keys takes about as long as the rest of a short statement.
KEYS_PER_STATEMENT = 100


def keys_read(session: Session, texts: dict[str, str]) -> dict[str, int]:
    def keys_of(node: dict[str, object]) -> int:
        below = node.get("Plans", [])
        assert isinstance(below, list)
        return int(str(node.get("Store Keys", 0))) + sum(map(keys_of, below))

    plans = {name: session.query(f"EXPLAIN (ANALYZE, FORMAT JSON) {text}")[0][0] for name, text in texts.items()}
    return {name: keys_of(json.loads(str(plan))[0]["Plan"]) for name, plan in plans.items()}


def slower(keys: dict[str, int], original: dict[str, int]) -> dict[str, tuple[int, int]]:
    def is_slower(name: str) -> bool:
        return keys[name] + KEYS_PER_STATEMENT > advice.SLOWDOWN_MAX * (original[name] + KEYS_PER_STATEMENT)

    return {name: (original[name], keys[name]) for name in filter(is_slower, keys)}


def main() -> None:
    server, shop = Server("shanghai", sys.argv[1]), Shop(int(sys.argv[2]) if len(sys.argv) > 2 else ROWS)
    with TemporaryDirectory() as directory:
        shop.write(Path(directory))
        server.psql("-f", str(WORKLOADS / "shop_load.sql"), "-c", "ANALYZE", directory=Path(directory))
    session = Session(server)
    # The column cache would hide the keys of a full scan.
    session.query("SET column_cache = off")
    texts = {query.name: next(advice.executions(query, shop, 1)) for query in queries.read("shop_queries.sql")}
    original = keys_read(session, texts)

    dropped = advice.drop_secondary_indexes(session)
    for text in texts.values():
        session.query(text)
    statements = advice.follow_advice(session)
    print(*statements, sep="\n")
    assert 0 < len(session.query(advice.SECONDARY_INDEXES)) <= dropped, f"the shop had {dropped} indexes"
    assert sum(original.values()) > 0, "EXPLAIN counts no keys"
    regressions = slower(keys_read(session, texts), original)
    assert not regressions, f"keys with the shop's indexes, and with the advised ones: {regressions}"
    remaining = session.query("SELECT statement FROM shanghai.index_advice")
    assert not remaining, f"advice after the advice: {remaining}"


if __name__ == "__main__":
    main()
