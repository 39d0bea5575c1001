"""Measuring in rounds. What is compared takes turns, because the machine's speed drifts."""

import time
from collections.abc import Callable, Iterable
from typing import TypeVar

import settings
from figures import Series
from servers import Pair

T = TypeVar("T")


def in_turns(
    sides: Iterable[T], measure: Callable[[T], float], count: int = settings.ROUNDS, *, is_cached: bool = False
) -> list[Series]:
    """One series for each side. If a cache serves the work, one more round comes before the others, as the first run."""
    each = list(sides)
    firsts = [measure(side) if is_cached else None for side in each]
    rounds = [[measure(side) for side in each] for _ in range(count)]
    return [Series(list(values), first) for first, *values in zip(firsts, *rounds, strict=True)]


def on_both(
    servers: Pair[T], measure: Callable[[T], float], count: int = settings.ROUNDS, *, is_cached: bool = False
) -> Pair[Series]:
    return Pair(*in_turns(servers, measure, count, is_cached=is_cached))


def seconds_of(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started
