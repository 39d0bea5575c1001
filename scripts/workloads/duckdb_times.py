"""Loads tables into DuckDB's memory and times queries there. It runs in DuckDB's own environment.

Standard input has a JSON object with the statements to `load`, the `queries` by name and the number of
`rounds`. Standard output gets the seconds of each query: its first run, and then each round.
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

    json.dump({name: [seconds(sql) for _ in range(1 + job["rounds"])] for name, sql in job["queries"].items()}, sys.stdout)


if __name__ == "__main__":
    main()
