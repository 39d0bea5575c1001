"""Ordinary work from one client: what object mappers, job queues and workflow engines send."""

import hashlib
import itertools
import json
import random
import uuid

import queries
import report
import settings
from servers import HERE, Pair, Server, database

PROTOCOLS = {"prepared": True, "as text": False}
KINDS = {"Everyday work": "everyday_queries.sql", "More everyday work": "everyday_more_queries.sql"}
# Time ratios: the geometric mean, and the worst kind of work.
GOALS = (1.0, 3.0)
ITEMS = settings.EVERYDAY_ROWS
# These repeat the sizes in everyday_load.sql.
USERS = 5000
FOLDERS = 5000
SESSIONS = 20_000
DAYS = 365


def run(servers: Pair[Server]) -> None:
    drawn = parameters()
    with database(servers, f"everyday_{ITEMS}", load) as loaded:
        for (kinds, file), (protocol, prepared) in itertools.product(KINDS.items(), PROTOCOLS.items()):
            title = f"{kinds}, {protocol}"
            report.summary(title, queries.measure(title, loaded, queries.read(file), drawn, prepared), goals=GOALS)


def load(servers: Pair[Server]) -> None:
    for server in servers:
        server.psql("-v", f"items={ITEMS}", "-f", str(HERE / "everyday_load.sql"))


def parameters() -> queries.Parameters:
    # Above the loaded keys, and those of an earlier run on the same data.
    fresh = itertools.count(random.randrange(1, 1 << 30) << 24)
    return {
        "fresh": lambda _: next(fresh),
        "n": lambda draw: draw.randrange(ITEMS),
        "early_n": lambda draw: draw.randrange(ITEMS // 2),
        "numbers": lambda draw: "{" + ",".join(str(draw.randrange(ITEMS)) for _ in range(1000)) + "}",
        "item": item_id,
        "items": lambda draw: "{" + ",".join(item_id(draw) for _ in range(50)) + "}",
        "slug": lambda draw: f"item-{draw.randrange(ITEMS)}",
        "user": lambda draw: draw.randrange(USERS),
        "users": lambda draw: draw.sample(range(USERS), 25),
        "name": lambda draw: f"user{draw.randrange(USERS)}",
        "prefix": lambda draw: f"%ser{draw.randrange(100, 500)}%",
        "tag": lambda draw: f"{{common{draw.randrange(5)}}}",
        "folder": lambda draw: draw.randrange(FOLDERS),
        "branch": lambda draw: draw.randrange(5, 20),
        "session": lambda draw: hashlib.md5(b"%d" % draw.randrange(SESSIONS)).hexdigest(),
        "day": lambda draw: draw.randrange(DAYS),
        "table": lambda draw: draw.choice(["items", "users", "comments", "jobs"]),
        "document": lambda draw: json.dumps({"user": draw.randrange(USERS), "steps": [draw.random() for _ in range(10)]}),
        "records": lambda draw: json.dumps([{"n": n, "payload": {"to": draw.randrange(USERS)}} for n in range(100)]),
    }


def item_id(draw: random.Random) -> str:
    return str(uuid.UUID(hashlib.md5(b"%d" % draw.randrange(ITEMS)).hexdigest()))
