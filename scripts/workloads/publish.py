"""Writes a saved run into the marked blocks of the performance page and README. It measures nothing.

    <!-- bench: pgbench split -->
    The tables of these parts.
    <!-- /bench -->

In place of parts, a block may name `run`, the line that says which run the figures are from, or `headlines`.

The standard parts are published together or not at all, so that one line describes all their figures. A block of any
other part has a line of its own, and stays as it is unless the run has that part.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import tables
from saved_run import Run

PAGES = ("docs/performance.md", "README.md")
BLOCK = re.compile(r"^<!-- bench: ([\w ]+) -->\n((?:(?!^<!-- bench).)*?)^<!-- /bench -->$", re.MULTILINE | re.DOTALL)
# With one of these, a part leaves out some of its work.
NARROWING_SETTINGS = ("QUERIES", "FEED_PARTS", "KEEP_DATA")


class Refused(Exception):
    """No page was changed."""


def publish(run: Run, standard: Sequence[str], root: Path) -> list[str]:
    """Returns the pages that changed."""
    before = {page: (root / page).read_text() for page in PAGES}
    check_plan(run, standard, before)
    check_outcomes(run)
    after = {page: rendered(text, run, standard) for page, text in before.items()}
    changed = [page for page in PAGES if after[page] != before[page]]
    for page in changed:
        (root / page).write_text(after[page])
    return changed


def check_plan(run: Run, standard: Sequence[str], pages: Mapping[str, str]) -> None:
    """What can be refused before anything is measured."""
    if narrowing := [name for name in NARROWING_SETTINGS if name in run.conditions.changed_settings]:
        raise Refused(f"{' and '.join(narrowing)} left out some of the work")
    missing = [part for part in standard if part not in run.parts]
    if 0 < len(missing) < len(standard):
        raise Refused(f"the standard parts are published together, and the run lacks {' '.join(missing)}")
    for page, text in pages.items():
        if not text.count("<!-- bench") == text.count("<!-- /bench") == len(BLOCK.findall(text)):
            raise Refused(f"the markers of {page} do not pair up")
    marked = {name for text in pages.values() for names in blocks(text) for name in names}
    needed = run.parts if missing else [*run.parts, "run", "headlines"]
    if homeless := [name for name in needed if name not in marked]:
        raise Refused(f"no page has a block for {' '.join(homeless)}")


def check_outcomes(run: Run) -> None:
    if problems := [f"{part}: {problem}" for part, outcome in run.outcomes.items() for problem in outcome.problems]:
        raise Refused("\n  ".join(["the run has errors or wrong answers", *problems]))
    if remaining := run.remaining():
        raise Refused(f"the run has not finished {' '.join(remaining)}")


def blocks(text: str) -> list[list[str]]:
    """The names in each block's marker."""
    return [names.split() for names, _ in BLOCK.findall(text)]


def rendered(text: str, run: Run, standard: Sequence[str]) -> str:
    def replaced(block: re.Match[str]) -> str:
        body = content(block[1].split(), run, standard)
        return block[0] if body is None else f"<!-- bench: {block[1]} -->\n\n{body}\n\n<!-- /bench -->"

    return BLOCK.sub(replaced, text)


def content(names: Sequence[str], run: Run, standard: Sequence[str]) -> str | None:
    """None if the run has nothing for the block."""
    parts = standard if names in (["run"], ["headlines"]) else names
    if any(part not in run.outcomes or run.outcomes[part].is_skipped for part in parts):
        return None
    figures = [figure for part in parts for figure in run.outcomes[part].figures]
    if names == ["run"]:
        return provenance(run, parts, standard)
    if names == ["headlines"]:
        return f"{tables.of_headlines(figures)}\n\n{provenance(run, parts, standard)}"
    own_line = "" if set(parts) <= set(standard) else f"\n\n{provenance(run, parts, standard)}"
    return tables.of_figures(figures) + own_line


def provenance(run: Run, parts: Collection[str], standard: Sequence[str]) -> str:
    conditions = run.conditions
    variables = [f"{name}={Path(conditions.settings[name]).name}" for name in conditions.changed_settings]
    arguments = [] if set(parts) <= set(standard) else [f"ARGS={part}" for part in parts]
    command = " ".join([*variables, "make bench", *arguments])
    minutes = max(1, round(sum(run.outcomes[part].seconds for part in parts) / 60))
    source = f"commit {run.commit}{' with uncommitted changes' if run.has_uncommitted_changes else ''}"
    binary = "" if conditions.is_laid_out_by_bolt else ", but with another binary than that of `make release`"
    machine = f"{conditions.cores} cores ({conditions.processor}) and {conditions.memory_gigabytes} GB of memory"
    return (
        f"From one run of `{command}` at {source}{binary}. It took {minutes} min on {machine}, "
        f"with PostgreSQL {conditions.postgresql_version}. Figures are medians, with the lowest and the highest round in brackets."
    )
