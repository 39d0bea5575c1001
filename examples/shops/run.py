#!/usr/bin/python3 -B
"""Starts a centre and two shops, cuts one shop off, sells there, reconnects it, and checks the result."""

import argparse
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from chain import DatabaseError, Failure, Link, Node, Rows, wait_until

UNAVAILABLE = "58030"


class Shop(Node):
    def __init__(self, binary: str, directory: Path, centre: Node) -> None:
        self.link = Link(centre.rpc_port)
        super().__init__(binary, directory, "--edge", f"--locality=kind=shop,shop={directory.name}", f"--join={self.link.address}")

    def sell(self, quantity: int, product: str) -> None:
        """The till's code is the same with and without a link."""
        with self.connect("till") as till:
            [cents] = till.execute("SELECT cents FROM products WHERE name = %s", [product]).fetchone()
            insert = "INSERT INTO sales (shop, product, quantity, cents) VALUES (%s, %s, %s, %s) RETURNING id"
            [sale] = till.execute(insert, [self.name, product, quantity, cents]).fetchone()
        print(f"{self.name} sells {quantity} {product} at {cents} cents: sale {sale}")

    def can_work_alone(self) -> bool:
        """Whether it has its tables and a reserve of ids. The receipt of a read names the node that served it."""
        [(node,)] = self.sql("SELECT node_id FROM shanghai.nodes WHERE is_local")
        reads = [f"SELECT * FROM {table}" for table in ("products", "stock", f"sales_{self.name}")]
        receipts = [self.sql("SET consistency = 'eventual'", read, "SHOW last_guarantee")[0][0] for read in reads]
        reserves = self.sql("SELECT * FROM shanghai.sequence_reserves WHERE remaining > 0")
        return bool(reserves) and all(f" replicas=n{node} " in receipt for receipt in receipts)

    def refuses_strong_reads(self) -> bool:
        try:
            self.sql("SET consistency = 'strong'", "SELECT * FROM products", user="till")
        except DatabaseError as error:
            return getattr(error, "sqlstate", None) == UNAVAILABLE
        return False


def story(centre: Node, harbour: Shop, market: Shop) -> None:
    tell("The centre starts, and gets schema.sql. Two shops join it as edge nodes.")
    centre.start()
    centre.sql(Path(__file__).with_name("schema.sql").read_text())
    for shop in harbour, market:
        shop.start()
        wait_until(f"{shop.name} has its tables", shop.can_work_alone)
        shop.sell(1, "carp")
    show(centre, "SELECT count(*) FROM sales", [(2,)])

    tell("The harbour shop loses its link. It refuses strong reads, and its till goes on.")
    harbour.link.cut()
    wait_until("the harbour shop is cut off", harbour.refuses_strong_reads)
    harbour.sell(2, "carp")
    harbour.sell(3, "pike")

    tell("The centre adds a column, books 50 carp for the harbour, and raises their price.")
    centre.sql(
        "ALTER TABLE sales ADD COLUMN paid_by text NOT NULL DEFAULT 'cash'",
        "UPDATE stock SET on_hand = on_hand + 50 WHERE shop = 'harbour' AND product = 'carp'",
        "UPDATE products SET cents = 600 WHERE name = 'carp'",
    )
    carp_price = "SELECT cents FROM products WHERE name = 'carp'"
    show(market, carp_price, [(600,)])
    market.sell(5, "carp")

    tell("The harbour's node is killed, and starts without a link. It has its sales, and the old price.")
    harbour.kill()
    harbour.start()
    harbour.sell(4, "carp")
    harbour_stock = "SELECT product, on_hand FROM stock WHERE shop = 'harbour' ORDER BY product"
    show(harbour, harbour_stock, [("carp", 93), ("pike", 97)])
    show(centre, harbour_stock, [("carp", 149), ("pike", 100)])

    tell("The link is back. The centre has each sale once, and 100 - 1 - 2 - 4 + 50 carp.")
    harbour.link.restore()
    sales = [
        ("harbour", "carp", 1, 500, "cash"),
        ("harbour", "carp", 2, 500, "cash"),
        ("harbour", "pike", 3, 900, "cash"),
        ("harbour", "carp", 4, 500, "cash"),
        ("market", "carp", 1, 500, "cash"),
        ("market", "carp", 5, 600, "cash"),
    ]
    show(centre, "SELECT shop, product, quantity, cents, paid_by FROM sales ORDER BY shop, quantity", sales)
    show(centre, harbour_stock, [("carp", 143), ("pike", 97)])
    show(centre, "SELECT count(DISTINCT id) FROM sales", [(len(sales),)])
    show(centre, "SELECT count(*) FROM shanghai.conflicts WHERE is_open", [(0,)])

    tell("The harbour shop has the delivery, the price and the column.")
    show(harbour, harbour_stock, [("carp", 143), ("pike", 97)])
    show(harbour, carp_price, [(600,)])
    show(harbour, "SELECT paid_by, count(*) FROM sales WHERE shop = 'harbour' GROUP BY paid_by", [("cash", 4)])


def tell(text: str) -> None:
    print(f"\n== {text}", flush=True)


def show(node: Node, query: str, expected: Rows) -> None:
    """Prints the answer once it is the expected one. A change takes about a second to cross a link."""
    user, rows = "till" if isinstance(node, Shop) else "shanghai", Rows()

    def is_expected() -> bool:
        rows[:] = node.sql(query, user=user)
        return rows == expected

    print(f"{node.name}> {query}", flush=True)
    try:
        wait_until(f"the answer is {expected}", is_expected)
    finally:
        for row in rows:
            print("   ", " | ".join(map(str, row)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", nargs="?", default="shanghai")
    binary = parser.parse_args().binary
    # As after Ctrl-C, the nodes are stopped and their files removed.
    for ending in signal.SIGTERM, signal.SIGHUP:
        signal.signal(ending, signal.default_int_handler)
    with TemporaryDirectory() as directory, ExitStack() as cleanup:
        centre = Node(binary, Path(directory, "centre"))
        harbour, market = (Shop(binary, Path(directory, name), centre) for name in ("harbour", "market"))
        for node in centre, harbour, market:
            cleanup.callback(node.kill)
        try:
            story(centre, harbour, market)
        except (Failure, DatabaseError, OSError) as error:
            for log in Path(directory).glob("*.log"):
                print(f"\nThe end of {log.name}:", *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
            print(f"\nFAILED: {error}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            return 1
    tell("Every result was as expected.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
