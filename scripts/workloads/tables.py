"""Figures as Markdown tables. Figures with the same headings share a table, in the order in which they were measured."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from figures import Figure

Row = tuple[str, ...]


def of_figures(figures: Iterable[Figure]) -> str:
    """A comparison is a row with its ratio. Other figures share a row if they differ only in their column."""
    tables: defaultdict[Row, list[Row]] = defaultdict(list)
    cells: defaultdict[Row, dict[str, str]] = defaultdict(dict)
    for figure in (each.readable() for each in figures if not each.is_detail):
        if figure.baseline is None:
            cells[figure.name, figure.unit][figure.column] = str(figure.values)
        else:
            row = (figure.name, figure.unit, str(figure.values), str(figure.baseline), str(figure.ratio))
            tables["Work", "Unit", figure.column, figure.against, "Ratio"].append(row)
    for start, columns in cells.items():
        tables[("Figure", "Unit", *columns)].append((*start, *columns.values()))
    return "\n\n".join(table(headings, rows) for headings, rows in tables.items())


def of_headlines(figures: Iterable[Figure]) -> str:
    rows: list[Row] = [
        (figure.name, f"{figure.against}'s {'throughput' if figure.unit.endswith('/s') else 'time'}", str(figure.ratio))
        for figure in figures
        if figure.is_headline
    ]
    return table(("Work", "Compared with", "Ratio"), rows)


def table(headings: Row, rows: Sequence[Row]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in (headings, *rows)]
    return "\n".join([lines[0], "|---" * len(headings) + "|", *lines[1:]])
