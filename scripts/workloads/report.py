"""Result lines, in the columns of scripts/bench, each with its bar if it has one."""

import statistics
from collections.abc import Mapping

from servers import Pair


def rate(name: str, rates: Pair[float], at_least: float) -> None:
    ratio = rates.shanghai / rates.postgresql
    line(name, f"{figures(rates, 1)}   ratio {ratio:.3f}   {bar(f'at least {at_least}', ratio >= at_least)}")


def duration(name: str, seconds: Pair[float], at_most: float | None = None) -> None:
    ratio = seconds.shanghai / seconds.postgresql
    verdict = "" if at_most is None else f"   {bar(f'at most {at_most}', ratio <= at_most)}"
    milliseconds = Pair(seconds.postgresql * 1000, seconds.shanghai * 1000)
    line(f"{name}, ms", f"{figures(milliseconds, 3)}   time ratio {ratio:.2f}{verdict}")


def time_ratios(name: str, ratios: Mapping[str, float], at_most: float) -> None:
    """The bar is for their geometric mean."""
    mean, worst = statistics.geometric_mean(ratios.values()), max(ratios, key=lambda query: ratios[query])
    verdict = bar(f"at most {at_most}", mean <= at_most)
    line(name, f"time ratio {mean:.2f}, at worst {ratios[worst]:.2f} ({worst})   {verdict}")


def figures(values: Pair[float], decimals: int) -> str:
    return f"postgresql {values.postgresql:10.{decimals}f}   shanghai {values.shanghai:10.{decimals}f}"


def bar(limit: str, met: bool) -> str:
    return f"bar: {limit}, {'met' if met else 'MISSED'}"


def line(name: str, text: str) -> None:
    print(f"{name:<48} {text}", flush=True)
