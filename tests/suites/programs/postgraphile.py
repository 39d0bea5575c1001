"""PostGraphile, which serves a schema as GraphQL. With `--watch`, event triggers tell it of changes to the schema."""

from typing import Any

from program import eventually, expect, http, sql, start, url

NPM = ["postgraphile@5.1.5"]

SCHEMA = """
    CREATE SCHEMA forum;
    CREATE TYPE forum.mood AS ENUM ('calm', 'angry');
    CREATE TABLE forum.authors (id serial PRIMARY KEY, name text NOT NULL UNIQUE);
    CREATE TABLE forum.posts (
        id serial PRIMARY KEY, author_id int NOT NULL REFERENCES forum.authors, title text, tags text[], mood forum.mood,
        extra jsonb, written timestamptz DEFAULT '2020-01-02 03:04:05Z');
    CREATE INDEX ON forum.posts (author_id);
    CREATE FUNCTION forum.authors_shout(a forum.authors) RETURNS text STABLE LANGUAGE sql AS 'SELECT upper(a.name)';
    CREATE FUNCTION forum.search(word text) RETURNS SETOF forum.posts STABLE LANGUAGE sql AS
        'SELECT * FROM forum.posts WHERE title ~ word ORDER BY id';
    CREATE FUNCTION forum.retitle(post int, new text) RETURNS forum.posts LANGUAGE sql AS
        'UPDATE forum.posts SET title = new WHERE id = post RETURNING *'"""


def graphql(query: str) -> dict[str, Any]:
    answer = http("POST", "http://127.0.0.1:5678/graphql", {"query": query}, {"Accept": "application/json"})
    assert "errors" not in answer, answer
    return answer["data"]


def fields(type_name: str) -> list[str]:
    found = graphql(f'{{ __type(name: "{type_name}") {{ fields {{ name }} }} }}')["__type"]
    return [field["name"] for field in found["fields"]] if found else []


def test_start() -> None:
    sql(SCHEMA)
    login = ["--connection", url(), "--superuser-connection", url(), "--schema", "forum"]
    command = ["postgraphile", "--preset", "postgraphile/presets/amber", "--watch", "--host", "127.0.0.1", *login]
    start(command, "http://127.0.0.1:5678/")
    assert {"name", "shout", "postsByAuthorId"} <= set(fields("Author")), fields("Author")


def test_create() -> None:
    for id, name in enumerate(("ada", "bob"), 1):
        made = graphql(f'mutation {{ createAuthor(input: {{author: {{name: "{name}"}}}}) {{ author {{ rowId }} }} }}')
        expect(made["createAuthor"]["author"], {"rowId": id})
    for n in range(6):
        post = f'{{authorId: {n % 2 + 1}, title: "post {n}", tags: ["a", "b"], mood: calm, extra: {{n: {n}}}}}'
        graphql(f"mutation {{ createPost(input: {{post: {post}}}) {{ post {{ rowId }} }} }}")


def test_nested_query() -> None:
    posts = "postsByAuthorId(last: 1) { totalCount nodes { title tags mood extra written } }"
    authors = graphql(f"{{ allAuthors {{ nodes {{ shout posts: {posts} }} }} }}")["allAuthors"]["nodes"]
    expect([(author["shout"], author["posts"]["totalCount"]) for author in authors], [("ADA", 3), ("BOB", 3)])
    values = {"tags": ["a", "b"], "mood": "calm", "extra": {"n": 5}, "written": "2020-01-02T03:04:05.000000+00:00"}
    expect(authors[1]["posts"]["nodes"], [{"title": "post 5", **values}])


def test_pages() -> None:
    first = graphql("{ allPosts(first: 4) { pageInfo { endCursor hasNextPage } } }")["allPosts"]["pageInfo"]
    rest = graphql(f'{{ allPosts(after: "{first["endCursor"]}") {{ nodes {{ title }} }} }}')["allPosts"]["nodes"]
    expect((first["hasNextPage"], rest), (True, [{"title": "post 4"}, {"title": "post 5"}]))


def test_functions_and_delete() -> None:
    graphql('mutation { retitle(input: {post: 2, new: "news"}) { clientMutationId } }')
    found = graphql('{ search(word: "new") { nodes { title authorByAuthorId { name } } } }')["search"]["nodes"]
    expect(found, [{"title": "news", "authorByAuthorId": {"name": "bob"}}])
    graphql("mutation { deletePostByRowId(input: {rowId: 2}) { clientMutationId } }")
    expect(graphql("{ allPosts { totalCount } }"), {"allPosts": {"totalCount": 5}})


def test_watch() -> None:
    sql("ALTER TABLE forum.authors ADD city text")
    eventually(lambda: "city" in fields("Author"), "the new column", 60)
    sql("CREATE TABLE forum.votes (id int PRIMARY KEY)")
    eventually(lambda: fields("Vote"), "the new table", 60)
    sql("DROP TABLE forum.votes")
    eventually(lambda: not fields("Vote"), "the table to go", 60)
