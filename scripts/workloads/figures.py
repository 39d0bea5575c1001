"""What a benchmark measures: a value in each round, read as the median with the lowest and the highest round.

Rounds of 90, 100 and 140 transactions a second read "100 (90–140)". Beside a baseline of 45, 100 and 70, the ratio is
taken in each round, so that a drift of the machine's speed cancels out: "2 (1–2)".
"""

import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Series:
    rounds: Sequence[float]
    # The run before the rounds, for work that a cache serves afterwards. It is not part of the median or the spread.
    first: float | None = None

    def __post_init__(self) -> None:
        if not self.rounds:
            raise ValueError("a series needs at least one round")

    @property
    def median(self) -> float:
        return statistics.median(self.rounds)

    def over(self, baseline: "Series") -> "Series":
        """The ratio in each round. A baseline with another number of rounds did not take turns, and counts by its median."""
        is_paired = len(baseline.rounds) == len(self.rounds)
        divisors = baseline.rounds if is_paired else [baseline.median] * len(self.rounds)
        first = None if self.first is None or baseline.first is None else self.first / baseline.first
        return Series([value / divisor for value, divisor in zip(self.rounds, divisors, strict=True)], first)

    def times(self, factor: float) -> "Series":
        return Series([value * factor for value in self.rounds], None if self.first is None else self.first * factor)

    def __str__(self) -> str:
        spread = f" ({number(min(self.rounds))}–{number(max(self.rounds))})" if len(self.rounds) > 1 else ""
        first = "" if self.first is None else f"; first run {number(self.first)}"
        return number(self.median) + spread + first


@dataclass(frozen=True)
class Figure:
    """One record of a run. It holds no goal, so none can reach a page."""

    name: str
    # That of a rate ends in "/s".
    unit: str
    values: Series
    baseline: Series | None = None
    # The headings of the values and of the baseline.
    column: str = "Shanghai"
    against: str = "PostgreSQL"
    # README repeats its ratio.
    is_headline: bool = False
    # It is printed and saved, but the page has only a summary of it.
    is_detail: bool = False

    @property
    def ratio(self) -> Series | None:
        return None if self.baseline is None else self.values.over(self.baseline)

    @property
    def result(self) -> Series:
        """What a goal is about."""
        return self.ratio or self.values

    def readable(self) -> "Figure":
        """A comparison of short times, in milliseconds."""
        if self.unit != "s" or self.baseline is None or min(self.values.median, self.baseline.median) >= 1:
            return self
        return replace(self, unit="ms", values=self.values.times(1000), baseline=self.baseline.times(1000))


def combined(series: Iterable[Series], combine: Callable[[Sequence[float]], float]) -> Series:
    """Several queries as one, round by round: by their sum, for example."""
    parts = list(series)
    firsts = [part.first for part in parts if part.first is not None]
    rounds = [combine(values) for values in zip(*(part.rounds for part in parts), strict=True)]
    return Series(rounds, combine(firsts) if len(firsts) == len(parts) else None)


def number(value: float) -> str:
    """Two or three significant digits, and all of an integer's."""
    if abs(value) >= 100 or value == int(value):
        return f"{value:,.0f}"
    if abs(value) >= 10:
        return f"{value:.1f}"
    return f"{value:.2f}" if abs(value) >= 0.1 else f"{value:.2g}"
