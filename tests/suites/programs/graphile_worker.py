"""Graphile Worker, a job queue: priorities, serial queues, job keys, retries, and several workers at once."""

from typing import Any

from program import expect, node, run, sql, url

NPM = ["graphile-worker@0.18.0"]


def script(body: str) -> Any:
    return node(f"""
        const worker = await import(require("url").pathToFileURL(require.resolve("graphile-worker")));
        const options = {{ connectionString: "{url()}" }}, seen = [];
        const utils = await worker.makeWorkerUtils(options);
        const taskList = {{ note: async n => {{ seen.push(n.n); }}, fail: async () => {{ throw new Error("no luck"); }} }};
        const until = async done => {{
            for (let i = 0; i < 600 && !done(); i++) await new Promise(resolve => setTimeout(resolve, 100));
        }};
        {body}""")


def test_migrate() -> None:
    run(["graphile-worker", "--connection", url(), "--schema-only"])
    expect(sql("SELECT count(*) FROM graphile_worker.jobs"), ["0"])


def test_priorities_and_job_keys() -> None:
    for n, priority, key in ((1, 5, "a"), (2, 0, "b"), (3, 9, "c"), (4, 1, "a"), (5, 2, "d")):
        sql(f"""SELECT graphile_worker.add_job('note', '{{"n": {n}}}', priority => {priority}, job_key => '{key}')""")
    sql("SELECT graphile_worker.remove_job('d')")
    expect(script("await worker.runOnce({ ...options, taskList }); return seen;"), [2, 4, 3])


def test_workers_run_each_job_once_and_a_queue_in_order() -> None:
    seen = script("""
        const runners = await Promise.all([1, 2, 3].map(() => worker.run({ ...options, taskList, concurrency: 3 })));
        await utils.addJobs(Array.from({ length: 200 }, (_, n) => ({ identifier: "note", payload: { n } })));
        for (let n = 200; n < 230; n++) await utils.addJob("note", { n }, { queueName: "serial" });
        await until(() => seen.length >= 230);
        await Promise.all(runners.map(runner => runner.stop()));
        return seen;""")
    expect(sorted(seen), list(range(230)))
    expect([n for n in seen if n >= 200], list(range(200, 230)))


def test_notification_wakes_a_worker() -> None:
    seen = script("""
        const runner = await worker.run({ ...options, taskList, pollInterval: 3600000 });
        await new Promise(resolve => setTimeout(resolve, 3000));
        await utils.addJob("note", { n: 1 });
        await until(() => seen.length);
        await runner.stop();
        return seen;""")
    expect(seen, [1])


def test_failed_job_waits_for_its_retry() -> None:
    script('await utils.addJob("fail"); await worker.runOnce({ ...options, taskList }); await until(() => seen.push(0) > 10);')
    (id,) = sql("SELECT id FROM graphile_worker.jobs")
    expect(sql("SELECT attempts, last_error, run_at > created_at FROM graphile_worker.jobs"), ["1|no luck|t"])
    script(f"""
        await utils.permanentlyFailJobs(["{id}"], "given up");
        await utils.cleanup({{ tasks: ["DELETE_PERMAFAILED_JOBS", "GC_JOB_QUEUES", "GC_TASK_IDENTIFIERS"] }});""")
    expect(sql("SELECT count(*) FROM graphile_worker.jobs"), ["0"])
