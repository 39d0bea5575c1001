// pg-boss, a job queue whose queues can have partitions of their own: six workers do 1,000 jobs, each once.

const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { PgBoss } = require("pg-boss");

const JOBS = 1000;
const BATCH = 50;
const WORKERS = 6;

const { PGHOST: host, PGUSER: user, PGDATABASE: database, NODE_PORTS } = process.env;
const ports = NODE_PORTS.split(",");
const range = (length) => Array.from({ length }, (_, n) => n);
// With no listener for "error", any failed statement of a worker ends the process.
const bosses = range(WORKERS).map((n) => new PgBoss({ host, user, database, port: ports[n % ports.length], max: 2 }));
const [boss] = bosses;

async function countStates(queue) {
  const byState = Object.groupBy(await boss.findJobs(queue), (job) => job.state);
  return Object.fromEntries(Object.entries(byState).map(([state, jobs]) => [state, jobs.length]).sort());
}

async function runJobs() {
  await boss.createQueue("mail", { partition: true });
  const done = [];
  const busy = new Set();
  for (const worker of bosses) {
    await worker.work("mail", { batchSize: 20, pollingIntervalSeconds: 0.5 }, async (jobs) => {
      done.push(...jobs.map((job) => job.data.number));
      busy.add(worker);
    });
  }
  for (const batch of range(JOBS / BATCH)) {
    const jobs = range(BATCH).map((n) => ({ data: { number: batch * BATCH + n } }));
    await bosses[batch % WORKERS].insert("mail", jobs);
  }
  const deadline = Date.now() + 600_000;
  while (done.length < JOBS || (await countStates("mail")).completed !== JOBS) {
    assert.ok(Date.now() < deadline, `only ${done.length} jobs were done`);
    await sleep(200);
  }
  await Promise.all(bosses.map((worker) => worker.offWork("mail")));
  assert.deepEqual(done.sort((a, b) => a - b), range(JOBS));
  assert.ok(busy.size > 1, "one worker did everything");
}

async function retryAndGiveUp() {
  await boss.createQueue("dead");
  await boss.createQueue("report", { partition: true, policy: "short", retryLimit: 1, deadLetter: "dead" });
  const id = await boss.send("report", { month: 7 });
  assert.equal(await bosses[1].send("report", { month: 8 }), null, "a short queue holds one waiting job");
  for (const [n, state] of ["retry", "failed"].entries()) {
    assert.deepEqual((await bosses[n + 1].fetch("report")).map((job) => job.id), [id]);
    await bosses[n + 1].fail("report", id, { reason: "no paper" });
    assert.equal((await boss.getJobById("report", id)).state, state);
  }
  assert.deepEqual((await boss.fetch("dead")).map((job) => job.data), [{ month: 7 }]);
}

async function main() {
  for (const each of bosses) await each.start();
  await retryAndGiveUp();
  await runJobs();
  await boss.supervise();
  for (const name of ["mail", "report", "dead"]) console.log(name, JSON.stringify(await countStates(name)));
  await boss.deleteAllJobs();
  await boss.deleteQueue("report");
  assert.deepEqual((await boss.getQueues()).map((queue) => queue.name).sort(), ["__pgboss__send-it", "dead", "mail"]);
  await Promise.all(bosses.map((each) => each.stop()));
}

main();
