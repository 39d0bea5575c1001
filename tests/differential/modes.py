"""The settings under which Shanghai runs each statement, with a session on each node."""

import argparse
from dataclasses import dataclass
from itertools import product

from session import Session

# The tables are too small for a parallel plan unless it is free, and for the column cache unless it is forced.
PARALLEL, COLUMN_CACHE = "parallel_setup_cost = 0", "column_cache = on"
VECTORIZED, NO_INDEXES = "executor = 'vectorized'", "enable_indexscan = 'off'"
DISTRIBUTED = [
    [VECTORIZED],
    [VECTORIZED, NO_INDEXES, PARALLEL],
    [VECTORIZED, NO_INDEXES, COLUMN_CACHE],
    ["executor = 'auto'", NO_INDEXES],
]


@dataclass(frozen=True)
class Mode:
    settings: list[str]
    is_distributed: bool
    # One for each node.
    sessions: list[Session]


def open_modes(arguments: argparse.Namespace, urls: list[str], common: list[str]) -> list[Mode]:
    def mode(settings: list[str], is_distributed: bool) -> Mode:
        sessions = [Session(url, common + settings, splits=len(urls) > 1) for url in urls]
        return Mode(settings, is_distributed, sessions)

    modes = [mode(settings, False) for settings in local_settings(arguments)]
    if len(urls) > 1:
        forced = [] if arguments.distribution == "unset" else [f"distribution = '{arguments.distribution}'"]
        modes += [mode(settings + forced, True) for settings in DISTRIBUTED]
    return modes


def local_settings(arguments: argparse.Namespace) -> list[list[str]]:
    pairs = product(arguments.executors.split(","), arguments.indexscan.split(","))
    names = ("executor", "enable_indexscan")
    modes = [[f"{n} = '{v}'" for n, v in zip(names, pair) if v != "unset"] for pair in pairs]
    for own in modes:
        if VECTORIZED in own:
            own.append(PARALLEL)
        if NO_INDEXES in own and own[0].startswith("executor"):
            own.append(COLUMN_CACHE)
    return modes
