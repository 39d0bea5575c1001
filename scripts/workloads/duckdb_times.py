"""Loads tables into DuckDB's memory and times queries there. It runs in DuckDB's own environment.

Standard input has a JSON object with the statements to `load`, the `queries` by name and the number of
`rounds`. Standard output gets the best seconds of each query.
"""

import json
import sys
import time

import duckdb  # type: ignore[import-not-found, unused-ignore]


def main() -> None:
    job = json.load(sys.stdin)
    connection = duckdb.connect()
    connection.execute(job["load"])

    def seconds(sql: str) -> float:
        start = time.perf_counter()
        connection.execute(sql).fetchall()
        return time.perf_counter() - start

    best = {name: min(seconds(sql) for _ in range(job["rounds"] + 1)) for name, sql in job["queries"].items()}
    json.dump(best, sys.stdout)


if __name__ == "__main__":
    main()
