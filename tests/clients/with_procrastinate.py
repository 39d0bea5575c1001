"""Procrastinate, a job queue made of PL/pgSQL functions and triggers: six workers do 1,000 jobs, each once."""

import asyncio
import logging
import os
from contextlib import AsyncExitStack
from itertools import cycle, islice

import procrastinate
from expect import equal, raises

JOBS = 1000
BATCH = 50
WORKERS = 6

# The jobs that succeeded, each with its worker.
done = []


async def work(context, number):
    if number % 100 == 0 and context.job.attempts == 0:
        raise RuntimeError("the first attempt fails")
    done.append((number, context.worker_name))


def application(port):
    connector = procrastinate.PsycopgConnector(kwargs={"port": port}, min_size=1, max_size=2)
    app = procrastinate.App(connector=connector)
    app.task(name="work", pass_context=True, retry=2)(work)
    return app


async def counts(app, column, table):
    query = f"SELECT {column}::text AS name, count(*) FROM procrastinate_{table} GROUP BY 1 ORDER BY 1"
    return {row["name"]: row["count"] for row in await app.connector.execute_query_all_async(query)}


async def queue_and_cancel(app):
    task = app.tasks["work"].configure(queueing_lock="only one")
    job = await task.defer_async(number=-1)
    with raises(procrastinate.exceptions.AlreadyEnqueued, "only one"):
        await task.defer_async(number=-2)
    equal(await app.job_manager.cancel_job_by_id_async(job, delete_job=True), True)


async def produce(apps):
    for first, app in zip(range(0, JOBS, BATCH), cycle(apps)):
        await app.tasks["work"].batch_defer_async(*({"number": n} for n in range(first, first + BATCH)))
    while (await counts(apps[0], "status", "jobs")).keys() & {"todo", "doing"}:
        await asyncio.sleep(0.2)


async def run_jobs(apps):
    workers = [
        asyncio.create_task(app.run_worker_async(name=f"worker {n}", install_signal_handlers=False))
        for n, app in enumerate(apps)
    ]
    producer = asyncio.create_task(produce(apps))
    ended, _ = await asyncio.wait([producer, *workers], timeout=600, return_when=asyncio.FIRST_COMPLETED)
    for task in ended:
        task.result()
    equal(ended, {producer})
    for worker in workers:
        worker.cancel()
    await asyncio.wait(workers)


async def main():
    logging.getLogger("procrastinate.blueprints").setLevel(logging.ERROR)
    ports = islice(cycle(os.environ["NODE_PORTS"].split(",")), WORKERS)
    async with AsyncExitStack() as stack:
        apps = [await stack.enter_async_context(application(port).open_async()) for port in ports]
        app = apps[0]
        await app.schema_manager.apply_schema_async()
        await queue_and_cancel(app)
        await run_jobs(apps)

        equal(sorted(number for number, _ in done), list(range(JOBS)))
        assert len({worker for _, worker in done}) > 1, "one worker did everything"
        equal(await counts(app, "status", "jobs"), {"succeeded": JOBS})
        equal(await counts(app, "id", "workers"), {})
        # Triggers wrote these.
        print(await counts(app, "type", "events"))
        print(list(await app.job_manager.list_queues_async()))
        await app.job_manager.delete_old_jobs(nb_hours=0)
        equal(await counts(app, "type", "events"), {})


asyncio.run(main())
