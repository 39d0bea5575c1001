"""Dagster, an orchestrator, with its storage in the database. Its watchers poll the event log for ids above the last seen."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from dagster import DagsterEventType, DagsterInstance, EventLogEntry, asset, materialize
from program import eventually, expect, run, url

PIP = ["dagster==1.13.27", "dagster-postgres==0.29.27", "sqlalchemy<2.1"]
ENVIRONMENT = {"DAGSTER_HOME": "/tmp/work", "DAGSTER_DISABLE_TELEMETRY": "1"}


@asset
def numbers() -> list[int]:
    return [1, 2, 3]


@asset
def total(numbers: list[int]) -> int:
    return sum(numbers)


def store(instance: DagsterInstance, run_id: str, message: str) -> None:
    entry = EventLogEntry(error_info=None, level="INFO", user_message=message, run_id=run_id, timestamp=time.time())
    instance.store_event(entry)


def test_migrate() -> None:
    Path("dagster.yaml").write_text(f"telemetry: {{enabled: false}}\nstorage: {{postgres: {{postgres_url: '{url()}'}}}}")
    run("dagster instance migrate")
    expect(DagsterInstance.get().get_runs_count(), 0)


def test_runs_are_recorded_in_order() -> None:
    instance = DagsterInstance.get()
    results = [materialize([numbers, total], instance=instance, tags={"n": str(n)}) for n in range(3)]
    newest_first = [result.run_id for result in reversed(results)]
    expect([(each.run_id, each.is_success) for each in instance.get_runs()], [(id, True) for id in newest_first])
    for result in results:
        stored = [entry.dagster_event_type for entry in instance.all_logs(result.run_id) if entry.is_dagster_event]
        expect(stored[stored.index(DagsterEventType.RUN_START) :], [event.event_type for event in result.all_events])
    expect([record.run_id for record in instance.fetch_materializations(total.key, limit=9).records], newest_first)
    expect(instance.get_latest_materialization_event(total.key).run_id, newest_first[0])
    expect(instance.get_run_stats(newest_first[0]).materializations, 2)


def test_polling_by_id_sees_all_events_in_order() -> None:
    instance = DagsterInstance.get()
    run_id = instance.get_runs()[0].run_id
    cursor = instance.get_records_for_run(run_id).cursor
    watched, polled, messages = [], [], [f"event {n}" for n in range(150)]
    instance.watch_event_logs(run_id, cursor, lambda entry, _: watched.append(entry.user_message))
    with ThreadPoolExecutor() as threads:
        # Each event has a connection of its own.
        writer = threads.submit(lambda: [store(instance, run_id, message) for message in messages])
        while True:
            last = writer.done()
            page = instance.get_records_for_run(run_id, cursor)
            polled += [record.event_log_entry.user_message for record in page.records]
            cursor = page.cursor
            if last:
                break
            time.sleep(0.05)
        writer.result()
    expect(polled, messages)
    eventually(lambda: messages[-1] in watched, "the watcher", 60)
    expect(watched, messages)


def test_concurrency_slots() -> None:
    instance = DagsterInstance.get()
    storage, run_id = instance.event_log_storage, instance.get_runs()[0].run_id
    storage.set_concurrency_slots("pool", 2)
    expect([storage.claim_concurrency_slot("pool", run_id, step).is_claimed for step in "abc"], [True, True, False])
    storage.free_concurrency_slot_for_step(run_id, "a")
    expect(storage.claim_concurrency_slot("pool", run_id, "c").is_claimed, True)


def test_delete_run() -> None:
    instance = DagsterInstance.get()
    run_id = instance.get_runs()[0].run_id
    run(f"dagster run delete --force {run_id}")
    expect((instance.get_runs_count(), list(instance.all_logs(run_id))), (2, []))
