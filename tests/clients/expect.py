"""Assertions that show what they got."""

from contextlib import contextmanager


def equal(got, expected):
    assert got == expected, f"expected {expected!r}, got {got!r}"


@contextmanager
def raises(kind, text):
    try:
        yield
    except kind as error:
        assert text in str(error), f"expected {text!r} in {error}"
    else:
        raise AssertionError(f"expected {kind.__name__}")
