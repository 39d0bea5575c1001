"""The Python suites' side of the files that `execution.py` describes."""

import atexit
import json
from pathlib import Path

SELECTION = json.loads(Path("/tmp/selection.json").read_text())
FINISHED = set(SELECTION["finished"])
# Opened early, since some tests replace `open` or count file descriptors.
EVENTS = Path("/tmp/events.jsonl").open("a", buffering=1)  # noqa: SIM115
atexit.register(EVENTS.close)


def is_selected(test: str) -> bool:
    return test not in FINISHED and any(part in test for part in SELECTION["parts"])


def record(test: str, outcome: str, message: str = "", detail: str = "") -> None:
    print(json.dumps({"test": test, "outcome": outcome, "message": message, "detail": detail}), file=EVENTS)


def describe(error: BaseException) -> str:
    """The first error from the server that led to `error`, or else `error` itself."""
    chosen = error
    link: BaseException | None = error
    seen = set()
    while link and id(link) not in seen:
        seen.add(id(link))
        if getattr(link, "sqlstate", None):
            chosen = link
        link = link.__cause__ or link.__context__
    return f"{getattr(chosen, 'sqlstate', None) or type(chosen).__name__}: {chosen}"
