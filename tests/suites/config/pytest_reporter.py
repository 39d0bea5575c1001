"""A pytest plugin that selects tests and records their outcomes."""

import random
import re

import events
import pytest


def name(item):
    """Without the server's version, which SQLAlchemy appends to the names of classes."""
    return re.sub(r"_postgresql\+psycopg[_\d]*", "", item.nodeid)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(items):
    """Runs after the other plugins, since SQLAlchemy's renames the tests."""
    result = yield
    items[:] = [item for item in items if events.is_selected(name(item))]
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    events.record(name(item), "started")
    # Both servers get the same random data.
    random.seed(name(item))
    return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item, call):
    report = yield
    message = events.describe(call.excinfo.value) if call.excinfo else ""
    if report.failed:
        events.record(name(item), "failed", message, report.longreprtext)
    elif report.skipped:
        events.record(name(item), "skipped", message)
    elif report.when == "teardown":
        events.record(name(item), "passed")
    return report
