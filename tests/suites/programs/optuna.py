"""Optuna, a hyperparameter optimizer: workers share a study, prune trials, and find the best one."""

import json
import math
from concurrent.futures import ThreadPoolExecutor

import optuna
from program import expect, run, sql, url

PIP = ["optuna==5.1.0", "psycopg2-binary==2.9.13"]

STORAGE = url("postgresql+psycopg2")


def load(name: str) -> optuna.Study:
    """Each call opens connections of its own."""
    return optuna.load_study(study_name=name, storage=STORAGE)


def parabola(trial: optuna.Trial) -> float:
    trial.set_user_attr("tags", ["tea", trial.number])
    return (trial.suggest_float("x", -100, 100) - 7) ** 2


def test_migrate() -> None:
    run(["optuna", "create-study", "--storage", STORAGE, "--study-name", "parabola", "--direction", "minimize"])
    run(["optuna", "storage", "upgrade", "--storage", STORAGE])
    expect(optuna.get_all_study_names(STORAGE), ["parabola"])


def test_workers_share_a_study() -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: load("parabola").optimize(parabola, n_trials=8), range(4)))
    trials = load("parabola").trials
    expect([(trial.number, trial.state.name) for trial in trials], [(n, "COMPLETE") for n in range(32)])
    expect([trial.value for trial in trials], [(trial.params["x"] - 7) ** 2 for trial in trials])


def test_enqueued_trial_is_the_best() -> None:
    load("parabola").enqueue_trial({"x": 7.0})
    load("parabola").optimize(parabola, n_trials=1)
    best = json.loads(run(["optuna", "best-trial", "--storage", STORAGE, "--study-name", "parabola", "--format", "json"]))
    expect((best["number"], best["value"], best["params"], best["user_attrs"]), (32, 0, {"x": 7}, {"tags": ["tea", 32]}))


def test_pruning_and_infinite_values() -> None:
    study = optuna.create_study(storage=STORAGE, study_name="pruned", pruner=optuna.pruners.MedianPruner(n_startup_trials=2))
    for loss in (2.0, 4.0, 5.0, 1.0, math.inf, -math.inf):
        trial = study.ask()
        trial.report(loss, step=0)
        if trial.should_prune():
            study.tell(trial, state=optuna.trial.TrialState.PRUNED)
        else:
            study.tell(trial, loss)
    pruned = [trial.intermediate_values for trial in load("pruned").trials if trial.state.name == "PRUNED"]
    expect(pruned, [{0: 5.0}, {0: math.inf}])
    expect(load("pruned").best_trial.number, 5)


def test_pareto_front() -> None:
    study = optuna.create_study(storage=STORAGE, study_name="front", directions=["minimize", "maximize"])
    for values in ([1, 1], [2, 3], [3, 2], [4, 4]):
        study.tell(study.ask(), values)
    expect([trial.values for trial in load("front").best_trials], [[1, 1], [2, 3], [4, 4]])


def test_copy_and_delete() -> None:
    optuna.copy_study(from_study_name="front", from_storage=STORAGE, to_storage=STORAGE, to_study_name="copy")
    optuna.delete_study(study_name="parabola", storage=STORAGE)
    counts = {each.study_name: each.n_trials for each in optuna.get_all_study_summaries(STORAGE)}
    expect(counts, {"pruned": 6, "front": 4, "copy": 4})
    expect(sql("SELECT count(*) FROM trial_params"), ["0"])
