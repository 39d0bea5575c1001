"""A run's file: where and how it measured, and the outcome of each part that has ended."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from figures import Figure, Series


@dataclass(frozen=True)
class Conditions:
    """What all parts of a run have in common. A run can be resumed only under the same ones."""

    processor: str
    cores: int
    memory_gigabytes: int
    postgresql_version: str
    binary_sha256: str
    is_laid_out_by_bolt: bool
    # Every variable of settings.py, and the names of those that differ from their defaults.
    settings: dict[str, str]
    changed_settings: list[str]


@dataclass
class Outcome:
    figures: list[Figure] = field(default_factory=list)
    # Errors, timeouts and wrong answers.
    problems: list[str] = field(default_factory=list)
    # This machine cannot run the part.
    is_skipped: bool = False
    seconds: float = 0


@dataclass
class Run:
    conditions: Conditions
    # Of the checkout, when the run began.
    commit: str
    has_uncommitted_changes: bool
    parts: list[str]
    outcomes: dict[str, Outcome] = field(default_factory=dict)

    def remaining(self) -> list[str]:
        """The parts that have not ended, or have failed."""
        return [part for part in self.parts if part not in self.outcomes or self.outcomes[part].problems]

    def save(self, path: Path) -> None:
        """An interruption leaves the previous file whole."""
        path.parent.mkdir(parents=True, exist_ok=True)
        draft = path.with_name(path.name + ".new")
        draft.write_text(json.dumps(asdict(self), indent=1) + "\n")
        draft.replace(path)


def load(path: Path) -> Run:
    saved = json.loads(path.read_text())
    outcomes = {
        part: Outcome(**{**outcome, "figures": [figure_of(figure) for figure in outcome["figures"]]})
        for part, outcome in saved["outcomes"].items()
    }
    return Run(**{**saved, "conditions": Conditions(**saved["conditions"]), "outcomes": outcomes})


def figure_of(saved: dict[str, Any]) -> Figure:
    baseline = saved["baseline"] and Series(**saved["baseline"])
    return Figure(**{**saved, "values": Series(**saved["values"]), "baseline": baseline})
