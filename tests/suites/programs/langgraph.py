"""LangGraph, a workflow library: checkpoints a graph, resumes and forks it, and searches its long-term store."""

import asyncio
import operator
from typing import Annotated, Any, TypedDict

from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver
from langgraph.graph import START, StateGraph
from langgraph.store.postgres import PostgresStore
from langgraph.types import Command, interrupt
from program import expect, url

PIP = ["langgraph==1.3.6", "langgraph-checkpoint-postgres==3.3.1", "psycopg[binary]==3.3.11"]
ENVIRONMENT = {"LANGSMITH_TRACING": "false"}

ORDER = {"configurable": {"thread_id": "order"}}


class State(TypedDict):
    log: Annotated[list[str], operator.add]


def graph(saver: PostgresSaver | AsyncPostgresSaver) -> Any:
    builder = StateGraph(State)
    builder.add_node("draft", lambda _: {"log": ["drafted"]})
    builder.add_node("review", lambda _: {"log": [interrupt("Send it?")]})
    builder.add_node("send", lambda _: {"log": ["sent"]})
    return builder.add_edge(START, "draft").add_edge("draft", "review").add_edge("review", "send").compile(saver)


def embed(texts: list[str]) -> list[list[float]]:
    return [[text.count(word) + 0.01 for word in ("tea", "coffee", "milk")] for text in texts]


def test_migrate() -> None:
    for _ in range(2):
        with PostgresSaver.from_conn_string(url()) as saver, PostgresStore.from_conn_string(url()) as store:
            saver.setup()
            store.setup()
            expect((list(saver.list(None)), store.list_namespaces()), ([], []))


def test_resume_on_another_connection() -> None:
    with PostgresSaver.from_conn_string(url()) as saver:
        graph(saver).invoke({"log": ["asked"]}, ORDER | {"metadata": {"user": "ada"}})
    with PostgresSaver.from_conn_string(url(), pipeline=True) as saver:
        expect([each.value for each in graph(saver).get_state(ORDER).interrupts], ["Send it?"])
        expect(graph(saver).invoke(Command(resume="yes"), ORDER), {"log": ["asked", "drafted", "yes", "sent"]})


def test_history_and_fork() -> None:
    with PostgresSaver.from_conn_string(url()) as saver:
        history = list(graph(saver).get_state_history(ORDER))
        expect([each.next for each in history], [(), ("send",), ("review",), ("draft",), (START,)])
        expect([each.metadata["step"] for each in saver.list(None, filter={"user": "ada"}, limit=2)], [1, 0])
        fork = graph(saver).update_state(history[1].config, {"log": ["edited"]})
        expect(graph(saver).invoke(None, fork)["log"], ["asked", "drafted", "yes", "edited", "sent"])


def test_concurrent_threads() -> None:
    async def converse(name: str) -> list[str]:
        thread = {"configurable": {"thread_id": name}}
        for request in ({"log": [name]}, Command(resume=name.upper())):
            async with AsyncPostgresSaver.from_conn_string(url()) as saver:
                state = await graph(saver).ainvoke(request, thread)
        return state["log"]

    async def converse_all() -> list[list[str]]:
        return await asyncio.gather(*map(converse, "abcdef"))

    expect(asyncio.run(converse_all()), [[name, "drafted", name.upper(), "sent"] for name in "abcdef"])


def test_store() -> None:
    with PostgresStore.from_conn_string(url()) as store:
        for n in range(6):
            store.put(("users", "bob" if n % 2 else "ada", "notes"), f"note {n}", {"stars": n, "kind": "note"})
        store.put(("users", "ada", "notes"), "note 0", {"stars": 9, "kind": "note"})
        store.delete(("users", "ada", "notes"), "note 2")
        expect([item.key for item in store.search(("users", "ada"), filter={"kind": "note"})], ["note 0", "note 4"])
        expect([item.key for item in store.search(("users",), filter={"stars": {"$gt": 3}})], ["note 0", "note 5", "note 4"])
        expect(store.list_namespaces(prefix=("users",), max_depth=2), [("users", "ada"), ("users", "bob")])


def test_items_expire() -> None:
    with PostgresStore.from_conn_string(url()) as store:
        for key, minutes in (("stale", -1), ("fresh", 60)):
            store.put(("cache",), key, {"n": 1}, ttl=minutes)
        expect((store.sweep_ttl(), [item.key for item in store.search(("cache",))]), (1, ["fresh"]))


def test_semantic_search() -> None:
    with PostgresStore.from_conn_string(url(), index={"dims": 3, "embed": embed, "fields": ["text"]}) as store:
        store.setup()
        for text in ("coffee", "tea with milk", "tea", "milk"):
            store.put(("drinks",), text, {"text": text})
        found = store.search(("drinks",), query="tea", limit=2)
        expect([(item.key, round(item.score, 2)) for item in found], [("tea", 1.0), ("tea with milk", 0.71)])


def test_delete_thread() -> None:
    with PostgresSaver.from_conn_string(url()) as saver:
        saver.delete_thread("order")
        expect({each.config["configurable"]["thread_id"] for each in saver.list(None)}, set("abcdef"))
