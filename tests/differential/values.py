"""Types, and small pools of values, so that random comparisons often match.

A *kind* is a set of types that expressions may mix. Kinds of one *family* can be compared.
Floats are multiples of 0.25, so their sums are exact in any order.
"""

from datetime import datetime, timedelta
from random import Random
from typing import TypeVar

T = TypeVar("T")

KIND_OF_TYPE = {
    "int2": "int",
    "int4": "int",
    "int8": "int",
    "numeric": "numeric",
    "numeric(10,2)": "numeric",
    "float8": "float",
    "text": "text",
    "varchar": "text",
    "varchar(8)": "text",
    "char(3)": "char",
    "bpchar": "char",
    "bool": "bool",
    "date": "date",
    "timestamp": "timestamp",
    "timestamptz": "timestamptz",
}
TYPE_OF_KIND = {
    "int": "int4",
    "numeric": "numeric",
    "float": "float8",
    "text": "text",
    "char": "char(3)",
    "bool": "bool",
    "date": "date",
    "timestamp": "timestamp",
    "timestamptz": "timestamptz",
}
NUMBERS = ("int", "numeric", "float")
STRINGS = ("text", "char")
TIMES = ("date", "timestamp", "timestamptz")
FAMILY: dict[str, tuple[str, ...]] = {
    kind: family for family in (NUMBERS, STRINGS, TIMES, ("bool",)) for kind in family
}

# For each zone, two changes of its offset: the local time, and the same instant in UTC.
# In Sao Paulo one midnight is missing, and in Havana one occurs twice.
ZONES = {
    "America/New_York": (("2024-03-10T02", "2024-03-10T07"), ("2024-11-03T02", "2024-11-03T06")),
    "Europe/Berlin": (("2024-03-31T02", "2024-03-31T01"), ("2024-10-27T03", "2024-10-27T01")),
    "America/Sao_Paulo": (("2018-11-04T00", "2018-11-04T03"), ("2018-02-18T00", "2018-02-18T02")),
    "America/Havana": (("2024-03-10T00", "2024-03-10T05"), ("2024-11-03T01", "2024-11-03T05")),
    "UTC": (("2024-02-29T00", "2024-02-29T00"), ("2000-01-01T00", "2000-01-01T00")),
}

EXTREMES = {
    "int2": ["32767", "-32768"],
    "int4": ["2147483647", "-2147483648", "32768"],
    "int8": ["2147483648", "-2147483649", "4294967297", "9007199254740993", "9007199254740992"],
    "numeric": ["2147483647.5", "-99999999999999999999", "0.001", "1.005", "NaN"],
    "numeric(10,2)": ["99999999.99", "-0.01"],
    "float8": ["NaN", "Infinity", "-Infinity", "-0", "4294967296"],
    "date": ["infinity", "-infinity", "1969-12-31"],
    "timestamp": ["infinity", "-infinity", "1969-12-31 23:59:59.999999"],
    "timestamptz": ["infinity", "-infinity", "1969-12-31 23:59:59.999999+00"],
}
WORDS = ["a", "a", "ab", "ab", "abc", "b", "b", "ba", "", "a ", "A", "ac", "a%", "a_c", "é", "z"]
LIKE_PATTERNS = ["a%", "ab%", "a_", "a%c", "%b", "%", "ab", "", "a\\%%", "a\\_%", "é%", "a %", "b%"]
REGEXES = [
    "^a",
    "^ab",
    "^ab?",
    "^a.c",
    "^ab*",
    "^a|b",
    "^(a|b)",
    "^ab$",
    "b",
    "^é",
    "^a{0,1}b",
    "^",
]


def weighted(random: Random, weights: dict[T, float]) -> T:
    return random.choices(list(weights), list(weights.values()))[0]


def value(random: Random, zone: str, type_name: str, spread: int = 8) -> str:
    """A value in its text form. Numbers lie mostly below `spread`."""
    kind = KIND_OF_TYPE[type_name]
    if type_name in EXTREMES and random.random() < 0.04:
        return random.choice(EXTREMES[type_name])
    if kind in NUMBERS:
        whole = random.randrange(-1, spread)
        if kind == "int":
            return str(whole)
        return str(whole) + random.choice(["", "", ".0", ".5", ".25"])
    if kind in STRINGS:
        return random.choice(WORDS)
    if kind == "bool":
        return random.choice(["true", "false"])
    local, utc = map(datetime.fromisoformat, random.choice(ZONES[zone]))
    if kind == "date":
        return str(local.date() + timedelta(days=random.choice([-1, 0, 0, 1, 2])))
    shift = timedelta(minutes=random.choice([-120, -60, -30, 0, 0, 30, 60, 90, 1440]))
    if random.random() < 0.2:
        return f"{local.date()} 00:00:00"
    return str(local + shift) if kind == "timestamp" else f"{utc + shift}+00"


def literal(text: str | None, type_name: str) -> str:
    """The value as an expression of that type."""
    if text is None:
        return f"NULL::{type_name}"
    is_decimal = type_name == "numeric" and "." in text
    if type_name == "bool" or ((type_name == "int4" or is_decimal) and text[0] != "-"):
        return text
    return f"'{text}'::{type_name}"
