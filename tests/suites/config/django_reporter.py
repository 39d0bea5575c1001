"""A runner for Django's tests that selects tests and records their outcomes."""

import traceback
import unittest

import events
from django.test.runner import DiscoverRunner
from django.test.utils import iter_test_cases


class Runner(DiscoverRunner):
    def build_suite(self, *args, **kwargs):
        tests = iter_test_cases(super().build_suite(*args, **kwargs))
        return unittest.TestSuite(test for test in tests if events.is_selected(test.id()))

    def run_suite(self, suite, **kwargs):
        return super().run_suite(Suite(suite), **kwargs)

    def get_resultclass(self):
        return Result


class Suite(unittest.TestSuite):
    def run(self, result, debug=False):
        self.result = result
        return super().run(result, debug)

    def __iter__(self):
        """Records the start before the set-up of a test's class, which can hang or fail too."""
        for test in super().__iter__():
            if not hasattr(self, "result"):
                yield test
                continue
            name = test.id()
            events.record(name, "started")
            yield test
            if outcome := self.result.class_outcomes.get(name.rpartition(".")[0]):
                events.record(name, *outcome)


class Result(unittest.TextTestResult):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        # For classes whose set-up failed or was skipped. unittest reports nothing for their tests.
        self.class_outcomes = {}

    def record(self, test, *outcome):
        name = getattr(test, "test_case", test).id()
        if name.startswith("setUpClass ("):
            self.class_outcomes[name.removeprefix("setUpClass (").removesuffix(")")] = outcome
        else:
            events.record(name, *outcome)

    def record_failure(self, test, err):
        self.record(test, "failed", events.describe(err[1]), "".join(traceback.format_exception(*err)))

    def addSuccess(self, test):
        super().addSuccess(test)
        self.record(test, "passed")

    def addError(self, test, err):
        super().addError(test, err)
        self.record_failure(test, err)

    def addFailure(self, test, err):
        super().addFailure(test, err)
        self.record_failure(test, err)

    def addSubTest(self, test, subtest, err):
        super().addSubTest(test, subtest, err)
        if err:
            self.record_failure(test, err)

    def addSkip(self, test, reason):
        super().addSkip(test, reason)
        self.record(test, "skipped", f"Skipped: {reason}")

    def addExpectedFailure(self, test, err):
        super().addExpectedFailure(test, err)
        self.record(test, "skipped", "Expected failure")

    def addUnexpectedSuccess(self, test):
        super().addUnexpectedSuccess(test)
        self.record(test, "failed", "Unexpected success")
