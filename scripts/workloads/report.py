"""The one way in which a part reports: each figure and each problem is printed, and added to the part's outcome.

A goal is only printed, beside its figure. It is about the median: of the ratio, if the figure has a baseline.
"""

import statistics
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Literal

from figures import Figure, Series, combined, number
from saved_run import Outcome
from servers import Pair

# Like standard output, it belongs to the process: parts run one at a time.
outcomes: list[Outcome] = []


@contextmanager
def collecting() -> Iterator[Outcome]:
    """Receives what is reported meanwhile."""
    outcomes.append(Outcome())
    try:
        yield outcomes[-1]
    finally:
        outcomes.pop()


def record(figure: Figure, *, at_least: float | None = None, at_most: float | None = None) -> None:
    shown, median = figure.readable(), figure.result.median
    words = [f"{shown.column} {shown.values}"]
    if shown.baseline is not None:
        words += [f"{shown.against} {shown.baseline}", f"ratio {shown.ratio}"]
    if at_least is not None:
        words.append(goal(f"at least {number(at_least)}", median >= at_least))
    if at_most is not None:
        words.append(goal(f"at most {number(at_most)}", median <= at_most))
    line(f"{shown.name} [{shown.unit}]", "   ".join(words))
    outcomes[-1].figures.append(figure)


def problem(name: str, text: str) -> None:
    """An error or a wrong answer. The part may go on, but its run fails and cannot be published."""
    line(name, text)
    outcomes[-1].problems.append(f"{name}: {text}")


def rate(name: str, rates: Pair[Series], at_least: float | None = None, *, is_headline: bool = False) -> None:
    record(Figure(name, "transactions/s", rates.shanghai, rates.postgresql, is_headline=is_headline), at_least=at_least)


def duration(name: str, seconds: Pair[Series], at_most: float | None = None) -> None:
    record(Figure(name, "s", seconds.shanghai, seconds.postgresql), at_most=at_most)


def cost(name: str, with_feature: Series, without: Series, at_least: float | None = None) -> None:
    """The throughput that Shanghai keeps with a feature."""
    record(Figure(name, "transactions/s", with_feature, without, "With", "Without"), at_least=at_least)


def value(
    name: str,
    unit: str,
    rounds: Iterable[float],
    column: str = "Shanghai",
    *,
    at_least: float | None = None,
    at_most: float | None = None,
) -> None:
    record(Figure(name, unit, Series(list(rounds)), column=column), at_least=at_least, at_most=at_most)


def summary(
    title: str,
    times: Mapping[str, Figure],
    *,
    total: bool = False,
    goals: tuple[float | None, float | None] = (None, None),
    first_goal: float | None = None,
    headlines: Collection[Literal["all", "worst"]] = (),
) -> None:
    """Of queries by name: their total or geometric mean, and the one with the highest ratio. The goals are for those two."""
    if not times:
        return
    if outcomes[-1].problems:
        # The summary may lack a query that failed.
        goals, first_goal = (None, None), None
    combine: Callable[[Sequence[float]], float] = sum if total else statistics.geometric_mean
    name = max(times, key=lambda query: times[query].result.median)
    worst = replace(times[name], name=f"{title}: the worst query, `{name}`", is_detail=False)
    overall = replace(
        worst,
        name=f"{title}: {'total' if total else 'geometric mean'} of {len(times)} queries",
        values=combined((each.values for each in times.values()), combine),
        baseline=combined((each.baseline for each in times.values() if each.baseline), combine),
    )
    record(replace(overall, is_headline="all" in headlines), at_most=goals[0])
    if first_goal is not None and overall.result.first is not None:
        line("  its first run", goal(f"at most {number(first_goal)}", overall.result.first <= first_goal))
    record(replace(worst, is_headline="worst" in headlines), at_most=goals[1])


def goal(limit: str, is_met: bool) -> str:
    return f"goal: {limit}, {'met' if is_met else 'MISSED'}"


def line(name: str, text: str) -> None:
    """For the terminal only."""
    print(f"{name:<72} {text}", flush=True)
