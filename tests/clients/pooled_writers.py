"""Six threads write through one connection pool until standard input closes. Nothing is retried.

Usage: pooled_writers.py SETUP, where SETUP is a Python file that makes `pool` from `url`. Prints the number of commits whenever it
reads a line, and once more at the end. Fails if any statement does.
"""

import runpy
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import psycopg

WRITERS = 6

pool = runpy.run_path(sys.argv[1], {"url": ""})["pool"]
commits = [0] * WRITERS
errors = []
done = threading.Event()


def write(writer):
    for step in count():
        if done.is_set():
            return
        try:
            with pool.connection() as connection:
                connection.execute("UPDATE counters SET n = n + 1 WHERE writer = %s", [writer])
                connection.execute("INSERT INTO entries VALUES (%s, %s)", [writer, step])
            commits[writer] += 1
        except psycopg.Error as error:
            errors.append(repr(error))
        done.wait(0.02)


with ThreadPoolExecutor(WRITERS) as threads:
    results = threads.map(write, range(WRITERS))
    for _ in sys.stdin:
        print(sum(commits), flush=True)
    done.set()
    list(results)
pool.close()
print(sum(commits))
sys.exit("\n".join(errors) or None)
