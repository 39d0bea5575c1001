"""Apache Airflow: its scheduler runs a DAG with mapped tasks, and its REST API reports on the run."""

import os
from pathlib import Path
from typing import Any

from program import eventually, expect, http, run, serving, start, url

PIP = ["apache-airflow==3.3.2", "apache-airflow-providers-postgres==7.1.1", "psycopg2-binary==2.9.13", "asyncpg==0.32.0"]
ENVIRONMENT = {
    "AIRFLOW_HOME": "/tmp/work",
    "AIRFLOW__API__HOST": "127.0.0.1",
    "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
    "AIRFLOW__CORE__PARALLELISM": "2",
    "AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "True",
}

DAG = """
from airflow.sdk import Variable, dag, task

@dag(is_paused_upon_creation=False)
def squares():
    @task
    def numbers():
        return list(range(1, int(Variable.get("count")) + 1))

    @task
    def square(n):
        return n * n

    @task
    def total(values):
        return sum(values)

    total(square.expand(n=numbers()))

squares()
"""


def api(method: str, path: str, body: object = None) -> Any:
    token = http("GET", "http://127.0.0.1:8080/auth/token")["access_token"]
    return http(method, f"http://127.0.0.1:8080/{path}", body, {"Authorization": f"Bearer {token}"})


def test_migrate() -> None:
    os.environ["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"] = url("postgresql+psycopg2")
    run("airflow db migrate")


def test_register_dag() -> None:
    Path("dags").mkdir(exist_ok=True)
    Path("dags/squares.py").write_text(DAG)
    run("airflow dags reserialize")
    start("airflow api-server", "http://127.0.0.1:8080/api/v2/version")
    api("POST", "api/v2/variables", {"key": "count", "value": "3"})
    expect([dag["dag_id"] for dag in api("GET", "api/v2/dags")["dags"]], ["squares"])


def test_scheduler_runs_it() -> None:
    runs = "api/v2/dags/squares/dagRuns"
    api("POST", runs, {"dag_run_id": "first", "logical_date": None})
    with serving("airflow scheduler"):
        eventually(lambda: api("GET", f"{runs}/first")["end_date"], "the end of the run")
    tasks = api("GET", f"{runs}/first/taskInstances?order_by=start_date")["task_instances"]
    expected = [(name, "success") for name in ("numbers", "square", "square", "square", "total")]
    expect([(task["task_id"], task["state"]) for task in tasks], expected)
    expect(api("GET", f"{runs}/first/taskInstances/total/xcomEntries/return_value")["value"], 14)


def test_dashboard() -> None:
    metrics = api("GET", "ui/dashboard/historical_metrics_data?start_date=2020-01-01T00:00:00Z")
    expect(metrics["task_instance_states"]["success"], 5)
    expect([dag["latest_dag_runs"][0]["state"] for dag in api("GET", "ui/dags")["dags"]], ["success"])


def test_clean_up() -> None:
    run("airflow db clean --yes --clean-before-timestamp 2100-01-01 --tables xcom,task_instance,log")
    expect(api("GET", "api/v2/dags/squares/dagRuns/first/taskInstances")["total_entries"], 0)
