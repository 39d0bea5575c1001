"""The statistics of a figure."""

import io
import statistics
import unittest
from contextlib import redirect_stdout

import report
import rounds
from figures import Figure, Series, combined, number


class SeriesTest(unittest.TestCase):
    def test_reads_as_the_median_with_its_spread(self) -> None:
        self.assertEqual(str(Series([1400, 900, 1000])), "1,000 (900–1,400)")
        self.assertEqual(str(Series([7])), "7")

    def test_first_run_stands_beside_the_median_and_outside_the_spread(self) -> None:
        self.assertEqual(str(Series([2, 4], first=80)), "3 (2–4); first run 80")

    def test_ratio_is_taken_in_each_round(self) -> None:
        # The ratio of the medians would be 1.43.
        self.assertEqual(str(Series([90, 100, 140], 8).over(Series([45, 100, 70], 2))), "2 (1–2); first run 4")

    def test_baseline_that_took_no_turns_counts_by_its_median(self) -> None:
        self.assertEqual(Series([5, 20], 1).over(Series([1, 10, 100])), Series([0.5, 2]))

    def test_queries_combine_round_by_round(self) -> None:
        self.assertEqual(combined([Series([1, 9], 10), Series([4, 1], 30)], sum), Series([5, 10], 40))
        self.assertIsNone(combined([Series([1], 10), Series([4])], statistics.geometric_mean).first)

    def test_small_numbers_keep_two_digits(self) -> None:
        self.assertEqual([number(value) for value in (0.01234, 0.966, 12.34, 1234.5678)], ["0.012", "0.97", "12.3", "1,235"])


class MeasuringTest(unittest.TestCase):
    def test_sides_take_turns_after_their_first_runs(self) -> None:
        clock = iter(range(1, 7))
        series = rounds.in_turns("ab", lambda _: next(clock), 2, is_cached=True)
        self.assertEqual(series, [Series([3, 5], first=1), Series([4, 6], first=2)])

    def test_worst_query_and_goal_go_by_the_median(self) -> None:
        times = {
            "outlier": Figure("outlier", "s", Series([1, 1, 50]), Series([1, 1, 1]), is_detail=True),
            "slow": Figure("slow", "s", Series([1, 3, 3]), Series([1, 1, 1]), is_detail=True),
        }
        with report.collecting() as outcome, redirect_stdout(io.StringIO()) as terminal:
            report.summary("Shop", times, total=True, goals=(2, 2))
        self.assertEqual(
            [(figure.name, str(figure.ratio), figure.is_detail) for figure in outcome.figures],
            [("Shop: total of 2 queries", "2 (1–26.5)", False), ("Shop: the worst query, `slow`", "3 (1–3)", False)],
        )
        self.assertEqual([line.split()[-1] for line in terminal.getvalue().splitlines()], ["met", "MISSED"])
        self.assertEqual(outcome.problems, [])
