"""The rows of the web shop, and values for its queries' parameters. Both are the same in every run.

Orders per user follow a Pareto distribution whose shape does not depend on the shop's size, so a
larger shop has more users but no busier ones. Products sell by a Zipf-like law. Orders arrive at a
fixed rate, so a larger shop has a longer history, and only the newest orders are still open.
"""

import csv
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import accumulate
from pathlib import Path
from random import Random

from queries import Parameters

# A tree in which category n has the children 5n + 1 to 5n + 5, under five roots.
CATEGORIES = 155
FIRST_LEAF_CATEGORY = 31
OPEN_ORDERS = 500
ORDER_INTERVAL = timedelta(minutes=5)
NEWEST_ORDER = datetime(2025, 1, 1, tzinfo=UTC)
COUNTRIES = {"US": 40, "DE": 15, "GB": 12, "FR": 10, "JP": 8, "BR": 6, "IN": 5, "SE": 2, "NZ": 1, "IS": 1}
SYLLABLES = [consonant + vowel for consonant in "bdfghklmnprstvwz" for vowel in "aeiou"]


class Shop:
    def __init__(self, rows: int) -> None:
        self.rows = rows
        self.users = rows // 20
        self.products = rows // 40
        # With three items on average.
        self.orders = rows * 21 // 100
        self.reviews = rows // 12
        random = Random(1)
        activity = accumulate(min(random.paretovariate(1.3), 100) for _ in range(self.users))
        self.buyers = random.choices(range(1, self.users + 1), cum_weights=list(activity), k=self.orders)
        self.products_by_rank = random.sample(range(1, self.products + 1), self.products)

    def parameters(self) -> Parameters:
        return {
            "user": self.active_user,
            "users": lambda random: [self.active_user(random) for _ in range(20)],
            "first_user": lambda random: random.randint(1, self.users - 50),
            "email": lambda random: email(self.active_user(random)),
            "email_prefix": lambda random: email(self.active_user(random))[:6] + "%",
            "country": lambda random: random.choice(list(COUNTRIES)),
            "product": self.popular_product,
            "products": lambda random: [self.popular_product(random) for _ in range(20)],
            "category": lambda random: random.randint(FIRST_LEAF_CATEGORY, CATEGORIES),
            "parent_category": lambda random: random.randint(6, FIRST_LEAF_CATEGORY - 1),
            "root_category": lambda random: random.randint(1, 5),
            "order": self.any_order,
            "order_array": lambda random: "{" + ",".join(str(self.any_order(random)) for _ in range(20)) + "}",
            "time": lambda random: str(self.order_time(self.any_order(random))),
            "day": lambda random: str(self.order_time(self.any_order(random)).date()),
            "offset": lambda random: 20 * random.randint(0, 20),
            "amount": lambda random: random.randint(10, 100),
        }

    def write(self, directory: Path) -> None:
        random = Random(2)
        write_csv(directory / "categories.csv", ((n, (n - 1) // 5 or None, word(n)) for n in range(1, CATEGORIES + 1)))
        write_csv(directory / "users.csv", self.user_rows(random))
        cents = [round(random.lognormvariate(7.8, 1)) + 99 for _ in range(self.products + 1)]
        write_csv(directory / "products.csv", self.product_rows(random, cents))
        write_csv(directory / "reviews.csv", self.review_rows(random))
        with open(directory / "order_items.csv", "w") as items, open(directory / "orders.csv", "w") as orders:
            item = 0
            for order, user in enumerate(self.buyers, 1):
                total = 0
                for _ in range(random.choice((1, 1, 1, 2, 2, 3, 3, 4, 5, 8))):
                    item += 1
                    product, quantity = self.popular_product(random), random.choice((1, 1, 1, 1, 2, 3))
                    total += cents[product] * quantity
                    items.write(f"{item},{order},{product},{quantity},{cents[product] / 100}\n")
                status = self.status(random, order)
                orders.write(
                    f"{order},{user},{status},{total / 100},{random.getrandbits(64):016x},{self.order_time(order)}\n"
                )

    def user_rows(self, random: Random) -> Iterator[tuple[object, ...]]:
        countries = random.choices(list(COUNTRIES), list(COUNTRIES.values()), k=self.users)
        for user, country in enumerate(countries, 1):
            referrer = random.randint(1, user) if random.random() < 0.2 else None
            yield user, email(user), word(user).title(), country, referrer, self.order_time(user - self.users)

    def product_rows(self, random: Random, cents: list[int]) -> Iterator[tuple[object, ...]]:
        for product in range(1, self.products + 1):
            category = FIRST_LEAF_CATEGORY + int((CATEGORIES - FIRST_LEAF_CATEGORY + 1) * random.random() ** 2)
            description = " ".join(random.choices(SYLLABLES, k=40))
            yield product, category, word(product), description, cents[product] / 100, random.random() < 0.9

    def review_rows(self, random: Random) -> Iterator[tuple[object, ...]]:
        for review in range(1, self.reviews + 1):
            rating = random.choice((1, 2, 3, 4, 4, 4, 5, 5, 5, 5))
            body = " ".join(random.choices(SYLLABLES, k=20)) if random.random() < 0.7 else None
            written = self.order_time(review * self.orders // self.reviews)
            yield review, self.popular_product(random), self.active_user(random), rating, body, written

    def status(self, random: Random, order: int) -> str:
        if order > self.orders - OPEN_ORDERS:
            return random.choice(("pending", "paid", "shipped"))
        return "cancelled" if random.random() < 0.04 else "delivered"

    def active_user(self, random: Random) -> int:
        """Users visit as often as they order."""
        return random.choice(self.buyers)

    def popular_product(self, random: Random) -> int:
        return self.products_by_rank[int(10 * (self.products / 10 + 1) ** random.random()) - 10]

    def any_order(self, random: Random) -> int:
        return random.randint(1, self.orders)

    def order_time(self, order: int) -> datetime:
        return NEWEST_ORDER - (self.orders - order) * ORDER_INTERVAL


def word(number: int) -> str:
    """Four syllables, in an order unrelated to that of the numbers."""
    scrambled = number * 2654435761
    return "".join(SYLLABLES[scrambled // len(SYLLABLES) ** place % len(SYLLABLES)] for place in range(4))


def email(user: int) -> str:
    return f"{word(user)}{user}@example.com"


def write_csv(path: Path, rows: Iterable[Iterable[object]]) -> None:
    with open(path, "w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(rows)
