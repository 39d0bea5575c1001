"""MLflow: tracks runs and traces, searches them, and registers models."""

import mlflow
from program import expect, run, url

PIP = ["mlflow==3.18.0", "psycopg2-binary==2.9.13"]
ENVIRONMENT = {"MLFLOW_DISABLE_TELEMETRY": "true", "MLFLOW_ENABLE_ASYNC_TRACE_LOGGING": "false"}

STORE = url("postgresql+psycopg2")


def search(condition: str = "", order: str = "metrics.loss") -> list[str]:
    runs = mlflow.search_runs(filter_string=condition, order_by=[order], output_format="list")
    return [each.info.run_name for each in runs]


def test_migrate() -> None:
    mlflow.set_tracking_uri(STORE)
    mlflow.set_experiment("tuning")
    run(["mlflow", "db", "upgrade", STORE])
    expect(sorted(experiment.name for experiment in mlflow.search_experiments()), ["Default", "tuning"])


def test_track_runs() -> None:
    for n in range(1, 5):
        with mlflow.start_run(run_name=f"run {n}", tags={"team": "Red" if n % 2 else "Blue"}) as active:
            mlflow.log_params({"depth": n, "kind": "tree"})
            for step in range(5):
                mlflow.log_metrics({"loss": (10 - step) / n, "odd": float("nan")}, step=step)
    history = mlflow.MlflowClient().get_metric_history(active.info.run_id, "loss")
    expect(sorted((metric.step, metric.value) for metric in history), [(step, (10 - step) / 4) for step in range(5)])


def test_search_runs() -> None:
    expect(search(), ["run 4", "run 3", "run 2", "run 1"])
    expect(search("metrics.loss < 4 AND tags.team ILIKE 'blue'", "params.depth"), ["run 2", "run 4"])


def test_register_models() -> None:
    client = mlflow.MlflowClient()
    client.create_registered_model("tree", tags={"use": "test"})
    for each in mlflow.search_runs(output_format="list")[:3]:
        client.create_model_version("tree", each.info.artifact_uri, each.info.run_id)
    client.set_registered_model_alias("tree", "best", "2")
    client.rename_registered_model("tree", "forest")
    expect(int(client.get_model_version_by_alias("forest", "best").version), 2)
    expect([int(each.version) for each in client.search_model_versions("name = 'forest'")], [3, 2, 1])
    expect([model.name for model in client.search_registered_models("tags.use = 'test'")], ["forest"])


def test_traces() -> None:
    for n in range(3):
        with mlflow.start_span(f"request {n}") as span, mlflow.start_span("lookup"):
            span.set_inputs({"n": n})
    traces = mlflow.search_traces(return_type="list", order_by=["timestamp_ms"])
    expect([sorted(span.name for span in trace.data.spans) for trace in traces], [["lookup", f"request {n}"] for n in range(3)])
    expect(len(mlflow.search_traces(filter_string="span.name = 'request 1'", return_type="list")), 1)


def test_delete_run() -> None:
    (worst,) = mlflow.search_runs(filter_string="params.depth = '1'", output_format="list")
    mlflow.delete_run(worst.info.run_id)
    run(["mlflow", "gc", "--backend-store-uri", STORE, "--tracking-uri", STORE])
    expect(len(mlflow.search_runs(run_view_type=mlflow.entities.ViewType.ALL)), 3)
