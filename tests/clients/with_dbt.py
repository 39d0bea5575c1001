"""dbt builds the project in `dbt_project` twice. The second build changes only the rows that are new or updated."""

import json
import os
import shutil
import tempfile
from pathlib import Path

import psycopg
from dbt.cli.main import dbtRunner
from expect import equal


def dbt(*arguments):
    outcome = dbtRunner().invoke([*arguments, "--quiet", "--no-send-anonymous-usage-stats"])
    assert outcome.success, outcome.exception or [result.message for result in outcome.result]


def build_twice(connection):
    connection.execute(Path(__file__).with_name("library.sql").read_text())
    connection.execute("INSERT INTO author (name) VALUES ('Austen')")
    connection.execute("""
        INSERT INTO book (author_id, title, details, tags, added)
        VALUES (1, 'Emma', '{"pages": 474}', '{novel}', '2024-01-01'), (1, 'Persuasion', '{}', '{}', '2024-01-02')
    """)
    dbt("build")

    # Emma keeps its time, so an incremental build does not see its change.
    connection.execute("""
        UPDATE book SET status = 'published';
        UPDATE book SET added = '2024-02-01' WHERE title = 'Persuasion';
        INSERT INTO book (author_id, title, added) VALUES (1, 'Sanditon', '2024-02-02')
    """)
    dbt("build")
    equal(
        connection.execute("SELECT title, status, pages, tags FROM book_facts ORDER BY id").fetchall(),
        [("Emma", "draft", 474, ["novel"]), ("Persuasion", "published", None, []), ("Sanditon", "draft", None, [])],
    )
    equal(connection.execute("TABLE books_by_status ORDER BY 1").fetchall(), [("draft", 2), ("published", 1)])


def reflect():
    dbt("docs", "generate", "--no-compile")
    for name, model in sorted(json.loads(Path("target/catalog.json").read_text())["nodes"].items()):
        print(name, model["metadata"], *model["columns"].values(), sep="\n")


with tempfile.TemporaryDirectory() as directory, psycopg.connect(autocommit=True) as database:
    # dbt writes logs and compiled models into the project.
    os.chdir(shutil.copytree(Path(__file__).with_name("dbt_project"), Path(directory, "project")))
    build_twice(database)
    reflect()
