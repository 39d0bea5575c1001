"""DBOS, durable workflows: steps that run once, queues, messages, forks, and recovery after a crash."""

import json
import sys
from pathlib import Path

from dbos import DBOS, DBOSClient, SetEnqueueOptions, SetWorkflowID
from program import eventually, expect, run, url

PIP = ["dbos==3.9.0", "psycopg[binary]==3.3.11"]

SETTINGS = {"name": "shop", "system_database_url": url(), "application_version": "1", "enable_otlp": False}
# The first process dies between the two steps, and the second recovers the workflow.
CRASHING = f"""
import os, sys
from dbos import DBOS, SetWorkflowID

@DBOS.step()
def note(text):
    with open("notes", "a") as notes:
        print(text, sys.argv[1], file=notes)

@DBOS.workflow()
def ship():
    note("packed")
    if sys.argv[1] == "first":
        os._exit(3)
    note("shipped")

DBOS(config={SETTINGS!r})
DBOS.launch()
if sys.argv[1] == "first":
    with SetWorkflowID("crash"):
        ship()
DBOS.retrieve_workflow("crash").get_result()
DBOS.destroy()
"""
squared: list[int] = []


@DBOS.step()
def square(n: int) -> int:
    squared.append(n)
    return n * n


@DBOS.workflow()
def sum_of_squares(*numbers: int) -> int:
    return sum(map(square, numbers))


@DBOS.workflow()
def checkout() -> list[str]:
    DBOS.set_event("state", "waiting")
    payments = [DBOS.recv("payment", timeout_seconds=120) for _ in range(3)]
    for payment in payments:
        DBOS.write_stream("receipts", payment.upper())
    DBOS.close_stream("receipts")
    return payments


def test_migrate() -> None:
    run(["dbos", "migrate", "--sys-db-url", url()])
    expect(json.loads(run(["dbos", "workflow", "list", "--sys-db-url", url()])), [])


def test_recovery_skips_finished_steps() -> None:
    Path("crashing.py").write_text(CRASHING)
    run([sys.executable, "crashing.py", "first"], status=3)
    run([sys.executable, "crashing.py", "second"])
    expect(Path("notes").read_text().splitlines(), ["packed first", "shipped second"])


def test_workflow_runs_once_for_its_id() -> None:
    DBOS(config=SETTINGS)
    DBOS.launch()
    for _ in range(2):
        with SetWorkflowID("once"):
            expect(sum_of_squares(1, 2, 3), 14)
    expect(squared, [1, 2, 3])
    expect([step["output"] for step in DBOS.list_workflow_steps("once")], [1, 4, 9])


def test_fork_repeats_only_later_steps() -> None:
    squared.clear()
    expect((DBOS.fork_workflow("once", 3).get_result(), squared), (14, [3]))


def test_queue_runs_each_workflow_once() -> None:
    squared.clear()
    queue = DBOS.register_queue("wide", worker_concurrency=8)
    handles = [queue.enqueue(sum_of_squares, n) for n in range(30)]
    expect([handle.get_result() for handle in handles], [n * n for n in range(30)])
    expect(sorted(squared), list(range(30)))


def test_priorities() -> None:
    squared.clear()
    queue = DBOS.register_queue("serial", concurrency=1)
    blocker, handles = queue.enqueue(checkout), []
    expect(DBOS.get_event(blocker.workflow_id, "state"), "waiting")
    for priority in (3, 1, 4, 2):
        with SetEnqueueOptions(priority=priority):
            handles.append(queue.enqueue(sum_of_squares, priority))
    DBOS.cancel_workflow(blocker.workflow_id)
    eventually(lambda: all(handle.get_status().status == "SUCCESS" for handle in handles), "the queue")
    expect(squared, [1, 2, 3, 4])


def test_messages_from_a_client() -> None:
    handle, client = DBOS.start_workflow(checkout), DBOSClient(system_database_url=url())
    expect(client.get_event(handle.workflow_id, "state"), "waiting")
    for payment in ("cash", "cash", "card", "gift"):
        client.send(handle.workflow_id, payment, "payment", idempotency_key=payment)
    expect(handle.get_result(), ["cash", "card", "gift"])
    expect(list(client.read_stream(handle.workflow_id, "receipts")), ["CASH", "CARD", "GIFT"])


def test_list_and_delete() -> None:
    expect([each.workflow_id for each in DBOS.list_workflows(limit=2)], ["crash", "once"])
    expect([each.name for each in DBOS.list_workflows(status="CANCELLED")], ["checkout"])
    DBOS.delete_workflows([each.workflow_id for each in DBOS.list_workflows(queue_name="wide")])
    expect(len(DBOS.list_workflows()), 9)
