"""The rows of the table `events`: 90 days of skewed web traffic, in the order of time."""

import random
from datetime import UTC, datetime, timedelta
from pathlib import Path

START = datetime(2024, 1, 1, tzinfo=UTC)
SECONDS = 90 * 24 * 3600
KINDS = ["view"] * 12 + ["click"] * 4 + ["search"] * 2 + ["signup", "purchase"]
BROWSERS = ["Chrome"] * 5 + ["Safari"] * 2 + ["Firefox", "Edge", "Samsung Internet"]
DEVICES = ["phone"] * 3 + ["desktop"] * 2 + ["tablet"]
STATUSES = [200] * 45 + [301, 304, 404, 500, 503]
SECTIONS = ["products", "blog", "help", "account", "categories"]
GOODS = ["Shoe", "Lamp", "Garden chair", "Phone case", "Kettle"]


def write(directory: Path, rows: int) -> None:
    draw = random.Random(rows).random

    def skewed(values: int) -> int:
        return int(values * draw() ** 3)

    def any_of(values: list[str] | list[int]) -> str | int:
        return values[int(len(values) * draw())]

    with open(directory / "events.csv", "w") as file:
        file.write(",".join(f"column{number}" for number in range(20)) + "\n")
        for number in range(rows):
            time = (START + timedelta(seconds=number * SECONDS // rows)).isoformat()
            kind, city = any_of(KINDS), skewed(3000)
            campaign = f"campaign-{skewed(40)}" if draw() < 0.3 else ""
            search = f"{any_of(GOODS)} {skewed(5000)}" if kind == "search" else ""
            revenue = f"{1 + 500 * draw() ** 4:.2f}" if kind == "purchase" else ""
            file.write(
                f"{number},{time},{time[:10]},{skewed(rows // 10)},{number // 5 + int(200 * draw())},{skewed(500)},"
                f"{kind},C{city % 60:02},City {city},{any_of(BROWSERS)},{any_of(DEVICES)},{campaign},"
                f"https://example.com/{any_of(SECTIONS)}/{skewed(40000)},{search},{any_of(STATUSES)},"
                f"{1 + skewed(20000)},{skewed(2000000)},{draw() < 0.05},{draw():.6f},{revenue}\n"
            )
