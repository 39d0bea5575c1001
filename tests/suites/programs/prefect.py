"""Prefect's server: records a flow with its tasks and events, and schedules the runs of a deployment."""

import os
from typing import Any

from prefect import flow, task
from program import eventually, expect, http, run, start, url

PIP = ["prefect==3.9.1"]
ENVIRONMENT = {
    "PREFECT_API_URL": "http://127.0.0.1:4200/api",
    "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
    "PREFECT_SERVER_SERVICES_SCHEDULER_LOOP_SECONDS": "5",
    "PREFECT_SERVER_UI_ENABLED": "false",
}

attempts: list[int] = []


@task(retries=1, tags=["math"])
def square(n: int) -> int:
    attempts.append(n)
    if attempts.count(n) == 1 and n == 2:
        raise ValueError("the first attempt fails")
    return n * n


@flow(log_prints=True)
def squares(count: int) -> int:
    print("adding squares")
    return sum(square(n) for n in range(1, count + 1))


def post(path: str, **body: object) -> Any:
    return http("POST", f"{ENVIRONMENT['PREFECT_API_URL']}/{path}", body)


def test_migrate() -> None:
    os.environ["PREFECT_SERVER_DATABASE_CONNECTION_URL"] = url("postgresql+asyncpg")
    run("prefect server database upgrade --yes")
    start("prefect server start --host 127.0.0.1", "http://127.0.0.1:4200/api/ready")


def test_run_flow() -> None:
    post("concurrency_limits/", tag="math", concurrency_limit=2)
    expect(squares(3), 14)
    (recorded,) = post("flow_runs/filter")
    expect((recorded["state_type"], recorded["parameters"]), ("COMPLETED", {"count": 3}))
    completed = {"state": {"type": {"any_": ["COMPLETED"]}}, "tags": {"all_": ["math"]}}
    eventually(lambda: post("task_runs/count", task_runs=completed) == 3, "three completed tasks", 90)
    expect([each["run_count"] for each in post("task_runs/filter", sort="EXPECTED_START_TIME_ASC")], [1, 2, 1])
    eventually(lambda: "adding squares" in [log["message"] for log in post("logs/filter")], "the log", 90)


def test_events() -> None:
    of_flows = {"event": {"prefix": ["prefect.flow-run."], "exclude_name": ["prefect.flow-run.heartbeat"]}, "order": "ASC"}
    eventually(lambda: post("events/filter", filter=of_flows)["total"] == 3, "the flow's events", 90)
    events = [event["event"].split(".")[-1] for event in post("events/filter", filter=of_flows)["events"]]
    expect(events, ["Pending", "Running", "Completed"])
    expect(sum(bucket["count"] for bucket in post("events/count-by/day", filter=of_flows)), 3)


def test_history() -> None:
    (recorded,) = post("flow_runs/filter")
    day = recorded["expected_start_time"][:10]
    span = {"history_start": f"{day}T00:00:00Z", "history_end": f"{day}T23:59:59.999999Z"}
    history = post("flow_runs/history", history_interval_seconds=3600, **span)
    expect([(state["state_type"], state["count_runs"]) for hour in history for state in hour["states"]], [("COMPLETED", 1)])


def test_schedule() -> None:
    post("work_pools/", name="pool", type="process")
    hourly = [{"schedule": {"interval": 3600}, "active": True}]
    post("deployments/", name="hourly", flow_id=post("flows/filter")[0]["id"], work_pool_name="pool", schedules=hourly)
    due = eventually(
        lambda: post("work_pools/pool/get_scheduled_flow_runs", scheduled_before="2100-01-01T00:00:00Z"), "scheduled runs", 90
    )
    times = [each["flow_run"]["next_scheduled_start_time"] for each in due]
    expect((len(times), times), (3, sorted(set(times))))
