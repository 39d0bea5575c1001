"""Compares the outcomes of a suite on the two servers."""

import re
import sys
import textwrap
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from execution import Outcome, Run

from catalog import SUITES

INSERTION_ORDER_LIST = Path(__file__).with_name("insertion-order.txt")
CAUSES_SHOWN_MAX = 40
TEXT_CHARACTERS_MAX = 3000


@dataclass(frozen=True)
class Comparison:
    suite: str
    # Tests that PostgreSQL passes, without the excluded ones.
    counted: int
    excluded: int
    lost: dict[str, Outcome]


def read_exclusions(suite: str) -> frozenset[str]:
    exclusions = set()
    for line in INSERTION_ORDER_LIST.read_text().splitlines():
        if line and not line.startswith("#"):
            entry = re.fullmatch(r"(\S+) (.+?) # \S.*", line)
            if not entry or all(each.name != entry[1] for each in SUITES):
                sys.exit(f"{INSERTION_ORDER_LIST}: expected `SUITE TEST # REASON`, found `{line}`")
            if entry[1] == suite:
                exclusions.add(entry[2])
    return frozenset(exclusions)


def compare(suite: str, passed_on_reference: list[str], shanghai: Run, exclusions: frozenset[str]) -> Comparison:
    """A test that Shanghai skips or never reaches is lost too."""
    not_run = Outcome("failed", f"Not run: {shanghai.interruption or 'the suite did not collect it'}")
    counted = {test: shanghai.outcomes.get(test, not_run) for test in passed_on_reference if test not in exclusions}
    lost = {test: outcome for test, outcome in counted.items() if outcome.outcome != "passed"}
    return Comparison(suite, len(counted), len(passed_on_reference) - len(counted), lost)


def table(comparisons: list[Comparison]) -> str:
    rows = [(each.suite, each.counted, len(each.lost), each.excluded) for each in comparisons]
    rows.append(("all", sum(row[1] for row in rows), sum(row[2] for row in rows), sum(row[3] for row in rows)))
    lines = [f"{'suite':<26}{'PostgreSQL':>11}{'Shanghai':>10}{'share':>9}{'lost':>7}{'excluded':>10}"]
    for suite, counted, lost, excluded in rows:
        # Rounded down, so that only a suite without losses shows 100 %.
        share = f"{(counted - lost) * 1000 // counted / 10} %" if counted else "-"
        lines.append(f"{suite:<26}{counted:>11}{counted - lost:>10}{share:>9}{lost:>7}{excluded:>10}")
    return "\n".join(lines)


def losses(comparison: Comparison) -> str:
    """The most frequent causes, then each lost test with its error."""
    causes = Counter(cause(outcome) for outcome in comparison.lost.values())
    lines = [f"{comparison.suite}: {len(comparison.lost)} of {comparison.counted} tests lost", ""]
    lines += [f"{count:>6}  {text}" for text, count in causes.most_common(CAUSES_SHOWN_MAX)]
    for test, outcome in sorted(comparison.lost.items()):
        text = f"{outcome.message[:TEXT_CHARACTERS_MAX]}\n\n{outcome.detail[-TEXT_CHARACTERS_MAX:]}"
        lines += ["", f"== {test}", textwrap.indent(text.strip(), "    ")]
    return "\n".join(lines) + "\n"


def cause(outcome: Outcome) -> str:
    """The message's first line, with its numbers masked, except for the SQLSTATE."""
    kind, separator, text = outcome.message.partition("\n")[0].partition(": ")
    return (kind + separator + re.sub(r"\b(0x[0-9a-f]+|\d+)\b", "N", text))[:200]
