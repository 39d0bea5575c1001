"""pgcli's completer, filled from the catalogs as it is when pgcli starts."""

from pathlib import Path

from expect import equal
from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document

executor, special = PGExecute(), PGSpecial()
executor.conn.execute(Path(__file__).with_name("library.sql").read_text())
completer = PGCompleter(smart_completion=True, pgspecial=special)
# pgcli calls these in a thread, which would hide their errors.
for refresh in CompletionRefresher.refreshers.values():
    refresh(completer, executor)

for typed, kind, expected in [
    ("SELECT * FROM auth", "table", ["author"]),
    ("SELECT * FROM catalo", "view", ["catalogue"]),
    ("SELECT * FROM publi", "schema", ["public"]),
    ("SELECT * FROM book b WHERE b.t", "column", ["tags", "title"]),
    ("SELECT * FROM book JOIN author ON ", "fk join", ["author.id = book.author_id"]),
    ("SELECT NULL::book_st", "datatype", ["book_status"]),
    ("SELECT * FROM jsonb_each_t", "function", ["jsonb_each_text()"]),
]:
    completions = completer.get_completions(Document(typed), None)
    last_word = typed.replace(".", " ").replace(":", " ").split(" ")[-1]
    offered = sorted({c.text for c in completions if c.display_meta_text == kind and c.text.startswith(last_word)})
    equal(offered, expected)

for command in [r"\dt", r"\dv", r"\di", r"\ds", r"\dT", r"\d author", r"\d book"]:
    for _title, rows, _headers, status in special.execute(executor.conn.cursor(), command):
        print(command, *rows, status, sep="\n")
