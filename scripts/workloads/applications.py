"""What applications put into the database: PL/pgSQL, triggers, and searches through GIN indexes."""

import itertools
import json
import random
from pathlib import Path

import queries
import report
import settings
from servers import Pair, Server, database, load_files

RATIO_MAX = 2.0
# Long enough for the searches to fill the caches.
ROUND_SECONDS = 20 * settings.QUERY_SECONDS
# It has no goal: it shows how much of an audited INSERT is the commit.
CONTROL = "plain_insert"
TITLES = {
    "plpgsql_loop": "A PL/pgSQL loop that reads and updates 1,000 rows, one at a time",
    CONTROL: "INSERT of one row without a trigger",
    "audited_insert": "INSERT of one row with an audit trigger",
    "audited_insert_of_1000": "INSERT of 1,000 rows with that trigger",
    "jsonb_rows": "jsonb containment: fetch the rows with a rare value",
    "jsonb_count": "jsonb containment: count the rows with a rare and a common value",
    "text_ranked": "Text search: the ten best rows for a word",
    "text_count": "Text search: count the rows with a rare and a common word",
}
ACCOUNTS = 10_000
CUSTOMERS = 10_000
TAGS = 1000
WORDS_PER_DOCUMENT = 12
# 8,000 words that are no stop words. The nth is n times rarer than the first.
WORDS = ["".join(parts) + "k" for parts in itertools.product([c + v for c in "bdmpz" for v in "aiou"], repeat=3)]
STATES = ["new", "paid", "sent", "closed"]

PARAMETERS: queries.Parameters = {
    "account": lambda draw: draw.randrange(ACCOUNTS),
    "customer": lambda draw: json.dumps({"customer": {"id": draw.randrange(CUSTOMERS)}}),
    "tag_and_state": lambda draw: json.dumps({"tags": [f"t{draw.randrange(TAGS)}"], "state": draw.choice(STATES)}),
    "word": lambda draw: draw.choice(WORDS[500:]),
    "two_words": lambda draw: f"{draw.choice(WORDS[:50])} {draw.choice(WORDS[500:])}",
}


def run(servers: Pair[Server]) -> None:
    with database(servers, f"applications_{settings.SEARCH_ROWS}", load) as loaded:
        for query in queries.read("applications_queries.sql"):
            try:
                seconds = queries.Measurement(loaded, query, PARAMETERS, prepared=True).series(seconds=ROUND_SECONDS)
                report.duration(TITLES[query.name], seconds, None if query.name == CONTROL else RATIO_MAX)
            except queries.DifferentAnswers as difference:
                report.problem(query.name, str(difference))


def load(servers: Pair[Server]) -> None:
    load_files(servers, "applications_load.sql", write_documents)


def write_documents(directory: Path) -> None:
    draw = random.Random(1)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(WORDS) + 1)))
    with (directory / "documents.tsv").open("w") as file:
        for number in range(settings.SEARCH_ROWS):
            data = {
                "customer": {"id": draw.randrange(CUSTOMERS)},
                "state": draw.choice(STATES),
                "tags": [f"t{tag}" for tag in draw.sample(range(TAGS), 2)],
            }
            body = " ".join(draw.choices(WORDS, cum_weights=weights, k=WORDS_PER_DOCUMENT))
            file.write(f"{number}\t{json.dumps(data)}\t{body}\n")
