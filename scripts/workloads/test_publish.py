"""What a run writes into the pages, and when it is refused. The figures here are made up."""

import unittest
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import conditions
import parts
import publish
import saved_run
from figures import Figure, Series
from saved_run import Conditions, Outcome, Run

STANDARD = ["keys", "scans"]
PAGE = """Method.
<!-- bench: run -->
old run
<!-- /bench -->
<!-- bench: keys scans -->
old standard figures
<!-- /bench -->
More method.
<!-- bench: large -->
old large figures
<!-- /bench -->
"""
README = "<!-- bench: headlines -->\nold headlines\n<!-- /bench -->\n"
FIGURES = {
    "keys": [
        Figure("Reads", "transactions/s", Series([300, 100, 200]), Series([100, 100, 100]), is_headline=True),
        Figure("Commit", "round trips", Series([1]), column="Home"),
        Figure("Commit", "round trips", Series([3]), column="Remote"),
    ],
    "scans": [
        Figure("Sum", "s", Series([0.25], first=2), Series([0.5], first=1)),
        Figure("Q1", "s", Series([1]), Series([1]), is_detail=True),
    ],
    "large": [Figure("Load", "s", Series([45]))],
}
PROVENANCE = (
    "From one run of `ROUNDS=3 make bench` at commit abc. It took 2 min on 2 cores (Xeon) and 8 GB of memory, "
    "with PostgreSQL 18.1. Figures are medians, with the lowest and the highest round in brackets."
)
PUBLISHED = f"""Method.
<!-- bench: run -->

{PROVENANCE}

<!-- /bench -->
<!-- bench: keys scans -->

| Work | Unit | Shanghai | PostgreSQL | Ratio |
|---|---|---|---|---|
| Reads | transactions/s | 200 (100–300) | 100 (100–100) | 2 (1–3) |
| Sum | ms | 250; first run 2,000 | 500; first run 1,000 | 0.50; first run 2 |

| Figure | Unit | Home | Remote |
|---|---|---|---|
| Commit | round trips | 1 | 3 |

<!-- /bench -->
More method.
<!-- bench: large -->
old large figures
<!-- /bench -->
"""


def run_of(*names: str) -> Run:
    machine = Conditions("Xeon", 2, 8, "18.1", "hash", True, {"ROUNDS": "3", "QUERIES": ""}, ["ROUNDS"])
    outcomes = {name: Outcome(FIGURES.get(name, []), seconds=60) for name in names}
    return Run(machine, "abc", False, list(names), outcomes)


class PublishTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(TemporaryDirectory()))
        (self.root / "docs").mkdir()
        self.page, self.readme = (self.root / page for page in publish.PAGES)
        self.page.write_text(PAGE)
        self.readme.write_text(README)

    def assert_refused(self, run: Run, reason: str) -> None:
        before = self.page.read_text(), self.readme.read_text()
        with self.assertRaisesRegex(publish.Refused, reason):
            publish.publish(run, STANDARD, self.root)
        self.assertEqual((self.page.read_text(), self.readme.read_text()), before)

    def test_saved_run_replaces_only_its_blocks(self) -> None:
        run_of(*STANDARD).save(self.root / "run.json")
        run = saved_run.load(self.root / "run.json")
        self.assertEqual(run, run_of(*STANDARD))
        publish.publish(run, STANDARD, self.root)
        self.assertEqual(self.page.read_text(), PUBLISHED)
        self.assertIn(f"|---|\n| Reads | PostgreSQL's throughput | 2 (1–3) |\n\n{PROVENANCE}\n", self.readme.read_text())
        self.assertEqual(publish.publish(run, STANDARD, self.root), [])

    def test_named_part_has_its_own_line(self) -> None:
        self.assertEqual(publish.publish(run_of("large"), STANDARD, self.root), ["docs/performance.md"])
        before, after = self.page.read_text().split("More method.")
        self.assertTrue(PAGE.startswith(before))
        self.assertIn("| Load | s | 45 |\n\nFrom one run of `ROUNDS=3 make bench ARGS=large` at commit abc.", after)

    def test_skipped_part_keeps_its_block(self) -> None:
        run = run_of("large")
        run.outcomes["large"].is_skipped = True
        self.assertEqual(publish.publish(run, STANDARD, self.root), [])

    def test_wrong_answer_is_refused_and_measured_again(self) -> None:
        run = run_of(*STANDARD)
        run.outcomes["scans"].problems.append("DIFFERENT ANSWERS")
        self.assert_refused(run, "scans: DIFFERENT ANSWERS")
        self.assertEqual(run.remaining(), ["scans"])

    def test_interrupted_run_is_refused(self) -> None:
        self.assert_refused(replace(run_of("keys"), parts=STANDARD), "not finished scans")

    def test_some_of_the_standard_parts_are_refused(self) -> None:
        self.assert_refused(run_of("keys", "large"), "lacks scans")

    def test_selected_queries_are_refused(self) -> None:
        run = run_of(*STANDARD)
        run.conditions.changed_settings.append("QUERIES")
        self.assert_refused(run, "QUERIES")

    def test_damaged_markers_are_refused(self) -> None:
        self.assert_refused(run_of("new"), "no page has a block for new")
        self.page.write_text(PAGE.replace("<!-- /bench -->\n", "", 1))
        self.assert_refused(run_of(*STANDARD), "do not pair up")


class RealPagesTest(unittest.TestCase):
    def test_each_part_has_one_block_that_its_run_replaces(self) -> None:
        pages = {page: (conditions.ROOT / page).read_text() for page in publish.PAGES}
        publish.check_plan(run_of(*parts.ALL), list(parts.STANDARD), pages)
        blocks = [names for text in pages.values() for names in publish.blocks(text)]
        self.assertCountEqual([name for names in blocks for name in names], [*parts.ALL, "run", "headlines"])
        for names in blocks:
            self.assertTrue(len(names) == 1 or set(names) <= set(parts.STANDARD), names)
