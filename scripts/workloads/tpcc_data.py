"""The initial population of TPC-C (clause 4.3.3.1), as CSV files. It is the same in every run."""

import string
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random

TABLES = ("item", "warehouse", "stock", "district", "customer", "history", "orders", "new_order", "order_line")
ITEMS = 100_000
DISTRICTS = 10
CUSTOMERS = 3000
FIRST_UNDELIVERED_ORDER = 2101
SYLLABLES = ("BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING")
# The constant of NURand for last names. Clause 2.1.6.1 relates it to the one in tpcc.lua.
LAST_NAME_CONSTANT = 157
LOAD_TIME = "2025-01-01 00:00:00"


def write(directory: Path, warehouses: int) -> None:
    with ExitStack() as stack:
        files = {table: stack.enter_context(open(directory / f"{table}.csv", "w")) for table in TABLES}
        population = Population(lambda table, *values: files[table].write(",".join(map(str, values)) + "\n"))
        population.items()
        for warehouse in range(1, warehouses + 1):
            population.warehouse(warehouse)


class Population:
    def __init__(self, add_row: Callable[..., object]) -> None:
        self.add_row = add_row
        self.random = Random(1)
        # Random strings are slices of this one, which is much faster than drawing each character.
        self.characters = "".join(self.random.choices(string.ascii_letters + string.digits, k=100_000))

    def items(self) -> None:
        for item in range(1, ITEMS + 1):
            self.add_row(
                "item", item, self.number(1, 10_000), self.text(14, 24), self.number(100, 10_000) / 100, self.data()
            )

    def warehouse(self, warehouse: int) -> None:
        self.add_row("warehouse", warehouse, self.text(6, 10), *self.address(), self.number(0, 2000) / 10_000, 300_000)
        for item in range(1, ITEMS + 1):
            district_texts = (self.text(24, 24) for _ in range(DISTRICTS))
            self.add_row("stock", warehouse, item, self.number(10, 100), *district_texts, 0, 0, 0, self.data())
        for district in range(1, DISTRICTS + 1):
            tax = self.number(0, 2000) / 10_000
            self.add_row("district", warehouse, district, self.text(6, 10), *self.address(), tax, 30_000, CUSTOMERS + 1)
            self.customers(warehouse, district)
            self.orders(warehouse, district)

    def customers(self, warehouse: int, district: int) -> None:
        for customer in range(1, CUSTOMERS + 1):
            name = (
                customer - 1
                if customer <= 1000
                else ((self.number(0, 255) | self.number(0, 999)) + LAST_NAME_CONSTANT) % 1000
            )
            names = (self.text(8, 16), "OE", "".join(SYLLABLES[int(digit)] for digit in f"{name:03}"))
            contact = (*self.address(), f"{self.random.randrange(10**16):016}")
            credit = ("BC" if self.random.random() < 0.1 else "GC", 50_000, self.number(0, 5000) / 10_000)
            account = (-10, 10, 1, 0, self.text(300, 500))
            self.add_row("customer", warehouse, district, customer, *names, *contact, LOAD_TIME, *credit, *account)
            self.add_row(
                "history", warehouse, district, customer, warehouse, district, LOAD_TIME, 10, self.text(12, 24)
            )

    def orders(self, warehouse: int, district: int) -> None:
        for order, customer in enumerate(self.random.sample(range(1, CUSTOMERS + 1), CUSTOMERS), 1):
            key = (warehouse, district, order)
            delivered = order < FIRST_UNDELIVERED_ORDER
            lines = self.number(5, 15)
            self.add_row("orders", *key, customer, LOAD_TIME, self.number(1, 10) if delivered else "", lines, 1)
            if not delivered:
                self.add_row("new_order", *key)
            for line in range(1, lines + 1):
                time, amount = (LOAD_TIME, 0.0) if delivered else ("", self.number(1, 999_999) / 100)
                self.add_row(
                    "order_line", *key, line, self.number(1, ITEMS), warehouse, time, 5, amount, self.text(24, 24)
                )

    def address(self) -> tuple[str, ...]:
        return (
            self.text(10, 20),
            self.text(10, 20),
            self.text(10, 20),
            self.text(2, 2),
            f"{self.number(0, 9999):04}11111",
        )

    def data(self) -> str:
        text = self.text(26, 50)
        if self.random.random() >= 0.1:
            return text
        start = self.number(0, len(text) - 8)
        return f"{text[:start]}ORIGINAL{text[start + 8 :]}"

    def text(self, shortest: int, longest: int) -> str:
        start = self.number(0, len(self.characters) - longest)
        return self.characters[start : start + self.number(shortest, longest)]

    def number(self, low: int, high: int) -> int:
        return low + int(self.random.random() * (high - low + 1))
