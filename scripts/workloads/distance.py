"""The round trips that one client waits for, on three nodes in three regions.

It starts the nodes itself, each behind a relay that delays what other nodes send to it. The oracle is in region a, and each
table has a range of its own. A round is one transaction, whose time is divided by that of a round trip. The terminal also gets the
mean count of `last_guarantee`, from executions of its own. QUERIES selects lines by name.
"""

import itertools
import random
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from statistics import mean

import report
import settings
from processes import Programs, wait_until
from regions import ROUND_TRIP_SECONDS, cluster
from servers import Rows, Server, Session

# The regions of the client and of the tables' leaders.
LAYOUTS = {"home": ("a", "a"), "regional": ("b", "b"), "remote": ("c", "a"), "apart": ("c", "b")}
WARM_UP, EXECUTIONS, COUNTED = 8, 12, 4
USERS, PRODUCTS, ACCOUNTS = 1000, 5000, 10_000

SCHEMA = f"""
    CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE, name text);
    CREATE TABLE products (id int PRIMARY KEY, price int, stock int);
    CREATE TABLE orders (id serial PRIMARY KEY, number bigint UNIQUE, user_id int REFERENCES users);
    CREATE TABLE items (id serial PRIMARY KEY, order_id int REFERENCES orders, product_id int REFERENCES products);
    CREATE INDEX ON orders (user_id);
    CREATE INDEX ON items (order_id);
    CREATE TABLE accounts (id int PRIMARY KEY, balance int);
    CREATE TABLE tellers (id int PRIMARY KEY, balance int);
    CREATE TABLE branches (id int PRIMARY KEY, balance int);
    CREATE TABLE history (account int, teller int, delta int);
    INSERT INTO users SELECT g, 'u' || g, 'name' FROM generate_series(1, {USERS}) g;
    INSERT INTO products SELECT g, g % 90, 1000000 FROM generate_series(1, {PRODUCTS}) g;
    INSERT INTO orders (number, user_id) SELECT -g, g FROM generate_series(1, {USERS}) g;
    INSERT INTO items (order_id, product_id) SELECT id, id * g FROM orders, generate_series(1, 3) g;
    INSERT INTO accounts SELECT generate_series(1, {ACCOUNTS}), 0;
    INSERT INTO tellers SELECT generate_series(1, 10), 0;
    INSERT INTO branches VALUES (1, 0)"""
TABLES = ["users", "products", "orders", "items", "accounts", "tellers", "branches", "history"]

Run = Callable[[str], Rows]
order_numbers = itertools.count(1)


def read_by_key(run: Run) -> None:
    run(f"SELECT * FROM products WHERE id = {random.randint(1, PRODUCTS)}")


def join(run: Run) -> None:
    run(
        "SELECT o.number, p.price FROM users u JOIN orders o ON o.user_id = u.id JOIN items i ON i.order_id = o.id"
        f" JOIN products p ON p.id = i.product_id WHERE u.email = 'u{random.randint(1, USERS)}'"
    )


def update(run: Run) -> None:
    run(f"UPDATE products SET stock = stock - 1 WHERE id = {random.randint(1, PRODUCTS)}")


def insert(run: Run, user: int | None = None) -> str | None:
    values = f"{next(order_numbers)}, {user or random.randint(1, USERS)}"
    return run(f"INSERT INTO orders (number, user_id) VALUES ({values}) RETURNING id")[0][0]


def tpcb(run: Run) -> None:
    account, teller = random.randint(1, ACCOUNTS), random.randint(1, 10)
    run("BEGIN")
    run(f"UPDATE accounts SET balance = balance + 5 WHERE id = {account}")
    run(f"SELECT balance FROM accounts WHERE id = {account}")
    run(f"UPDATE tellers SET balance = balance + 5 WHERE id = {teller}")
    run("UPDATE branches SET balance = balance + 5 WHERE id = 1")
    run(f"INSERT INTO history VALUES ({account}, {teller}, 5)")
    run("COMMIT")


def checkout(run: Run) -> None:
    user = random.randint(1, USERS)
    run("BEGIN")
    run(f"SELECT * FROM users WHERE id = {user} LIMIT 1")
    order = insert(run, user)
    for product in random.sample(range(1, PRODUCTS + 1), 5):
        stock = run(f"SELECT stock, price FROM products WHERE id = {product} LIMIT 1")[0][0]
        run(f"UPDATE products SET stock = {int(str(stock)) - 1} WHERE id = {product}")
        run(f"INSERT INTO items (order_id, product_id) VALUES ({order}, {product}) RETURNING id")
    run("COMMIT")


@dataclass(frozen=True)
class Work:
    name: str
    transaction: Callable[[Run], object]
    # In the order of LAYOUTS.
    goals: tuple[int, int, int, int]
    setup: str = ""

    def round_trips_max(self, layout: str) -> float:
        """With a margin for the nodes' own work."""
        goal = self.goals[list(LAYOUTS).index(layout)]
        return goal + max(0.15 * goal, 0.7)


OPTIMISTIC = "SET default_transaction_isolation = serializable; SET locking = optimistic"
WORKS = [
    Work("Read by key", read_by_key, (0, 1, 1, 2)),
    Work("Join of four tables by index", join, (0, 1, 2, 2)),
    Work("UPDATE by key", update, (1, 2, 2, 3)),
    Work("INSERT with a serial, a unique and a foreign key", insert, (1, 2, 3, 4)),
    Work("TPC-B", tpcb, (1, 3, 7, 8)),
    Work("Checkout", checkout, (1, 4, 20, 21)),
    Work("Checkout, `causal`", checkout, (1, 2, 15, 16), "SET consistency = causal"),
    Work("Checkout, SERIALIZABLE with optimistic locking", checkout, (2, 4, 8, 8), OPTIMISTIC),
]


def place_leaders(server: Server, region: str) -> None:
    server.psql("-c", f"ALTER DATABASE shanghai SET leader_localities = 'region={region}'")
    is_placed = f"locality = CASE range_id WHEN 1 THEN 'region=a' ELSE 'region={region}' END AND cardinality(voters) = 3"
    ranges = "shanghai.ranges LEFT JOIN shanghai.nodes ON node_id = leader_node WHERE range_id = 1 OR table_name IS NOT NULL"
    wait_until(server, f"bool_and(coalesce({is_placed}, false)) FROM {ranges}")


def timed(work: Work, session: Session) -> float:
    started = time.perf_counter()
    work.transaction(session.query)
    return (time.perf_counter() - started) / ROUND_TRIP_SECONDS


def counted(work: Work, session: Session) -> list[int]:
    """For each statement."""
    counts: list[int] = []

    def run(sql: str) -> Rows:
        rows = session.query(sql)
        if sql != "BEGIN":
            counts.extend(map(int, re.findall(r"round_trips=(\d+)", str(session.query("SHOW last_guarantee")))))
        return rows

    work.transaction(run)
    return counts


def measure(work: Work, layout: str, server: Server) -> None:
    session = Session(server)
    session.query(work.setup)
    trips = [timed(work, session) for _ in range(WARM_UP + EXECUTIONS)][WARM_UP:]
    count = mean(sum(counted(work, session)) for _ in range(COUNTED))
    report.value(work.name, "round trips", trips, layout.capitalize(), at_most=work.round_trips_max(layout))
    report.line("  counted by last_guarantee", f"{count:.1f}")


def run_all(servers: dict[str, Server]) -> None:
    home = servers["a"]
    home.psql("-c", SCHEMA, "-c", "ANALYZE")
    for table in TABLES:
        home.psql("-c", f"ALTER TABLE {table} SPLIT APART")
    for layout, (client, leaders) in LAYOUTS.items():
        if works := [work for work in WORKS if re.search(settings.QUERIES, f"{layout}: {work.name}", re.IGNORECASE)]:
            place_leaders(home, leaders)
        for work in works:
            measure(work, layout, servers[client])


def run(programs: Programs) -> None:
    random.seed(1)
    with cluster(programs.binary) as regions:
        run_all(regions.servers)
