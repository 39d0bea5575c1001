// The installed npm package: its command, its module and its fixture.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import pg from "pg";
import { ShanghaiError, binary, cluster, fixture } from "shanghai-db";

const PACKAGE = "node_modules/shanghai-db";
const SSL_REQUEST = Buffer.from("0000000804d2162f", "hex");
const run = promisify(execFile);

/**
 * @param {string} connectionString
 * @param {string} text
 */
async function query(connectionString, text) {
  assert.ok(connectionString, "without a URL, pg would connect to its default address");
  const client = new pg.Client(connectionString);
  await client.connect();
  try {
    return (await client.query({ text, rowMode: "array" })).rows;
  } finally {
    await client.end();
  }
}

/** @param {{ url: string }} node */
const socketTo = (node) => connect(Number(new URL(node.url).port), "127.0.0.1");

const children = () => readFileSync(`/proc/self/task/${process.pid}/children`, "utf8").match(/\d+/g) ?? [];

test("the command becomes the binary", async (t) => {
  const command = spawn("node_modules/.bin/shanghai", ["start", "--temporary"]);
  t.after(() => command.kill() && once(command, "close"));
  const [url] = await once(command.stdout.setEncoding("utf8"), "data");
  assert.deepEqual(await query(url.trim(), "SELECT 1"), [[1]]);
  assert.equal(realpathSync(`/proc/${command.pid}/exe`), binary);
});

test("the package states what it needs, and refuses an older glibc", async () => {
  const manifest = JSON.parse(readFileSync(`${PACKAGE}/package.json`, "utf8"));
  assert.deepEqual([manifest.private, manifest.cpu, manifest.dependencies], [true, [process.arch], undefined]);
  assert.match(readFileSync(`${PACKAGE}/THIRD-PARTY-LICENSES.txt`, "utf8"), /^RocksDB/m);

  cpSync(PACKAGE, "demanding", { recursive: true, filter: (path) => !path.endsWith("/bin") });
  manifest.needs.glibc = "2.100";
  writeFileSync("demanding/package.json", JSON.stringify(manifest));
  const stderr = /^shanghai needs Linux on \w+, glibc 2\.\d+ or later, .*GLIBCXX.*, but this system has glibc 2\.\d+\n$/;
  await assert.rejects(run("demanding/command.js"), { code: 1, stderr });
});

test("a cluster answers requests in order, survives a refused one, and ends on close", async () => {
  await using started = await cluster(1, { settings: { work_mem: "7MB" } });
  assert.deepEqual(await query(started.url, "SHOW work_mem"), [["7MB"]]);
  const [first, , second] = await Promise.all([
    started.createDatabase(),
    assert.rejects(started.kill(7), ShanghaiError),
    started.createDatabase(),
  ]);
  await first.drop();
  await assert.rejects(query(first.url, "SELECT 1"), /does not exist/);
  assert.deepEqual(await query(second.url, "SELECT current_database()"), [[second.name]]);
  assert.throws(() => second.urlAt(0), /there is no node 0/);

  await started.close();
  assert.equal(existsSync(started.directory), false);
  await assert.rejects(started.catchUp(), /the cluster is closed/);
});

test("a failed start reports the reason", async () => {
  await assert.rejects(cluster(1, { settings: { no_such_setting: 1 } }), /exited with status.*no_such_setting/s);
});

test("a dead binary is an error, and the fixture replaces it", async () => {
  await using shanghai = fixture();
  const before = new Set(children());
  await using dead = await shanghai.database();
  const [pid] = new Set(children()).difference(before);
  process.kill(Number(pid), "SIGKILL");
  await assert.rejects(dead.cluster.catchUp(), /was ended by SIGKILL/);

  await using next = await shanghai.database();
  assert.deepEqual(await query(next.url, "SELECT 1"), [[1]]);
});

test("a forgotten cluster lets its program exit, and ends with it", { timeout: 120_000 }, async (t) => {
  const program = 'import { cluster } from "shanghai-db"; console.log((await cluster()).directory)';
  const { stdout } = await run(process.execPath, ["--eval", program], { signal: t.signal });
  assert.match(stdout, /shanghai-temporary/);
  while (existsSync(stdout.trim())) await setTimeout(20, undefined, { signal: t.signal });
});

test("the fixture migrates once, and drops each clone after the test's own hooks", async (t) => {
  const migrate = t.mock.fn((/** @type {string} */ url) => query(url, "CREATE TABLE notes (id int)"));
  await using shanghai = fixture({ migrate });
  for (const id of [1, 2]) {
    let url = "";
    await t.test(`clone ${id}`, async (t) => {
      ({ url } = await shanghai.database(t));
      t.after(async () => assert.deepEqual(await query(url, "SELECT id FROM notes"), [[id]]));
      await query(url, `INSERT INTO notes VALUES (${id})`);
    });
    await assert.rejects(query(url, "SELECT 1"), /does not exist/);
  }
  assert.equal(migrate.mock.callCount(), 1);
});

test("a failed migration is reported and not repeated", async (t) => {
  const migrate = t.mock.fn((/** @type {string} */ url) => query(url, "SELECT 1 / 0"));
  await using shanghai = fixture({ migrate });
  await assert.rejects(shanghai.database(), /division by zero/);
  await assert.rejects(shanghai.database(), /division by zero/);
  assert.equal(migrate.mock.callCount(), 1);
});

test("faults last until heal", async () => {
  await using three = await cluster(3, { settings: { unavailable_timeout: "30s" } });
  await query(three.url, "CREATE TABLE notes (id int)");
  await three.delay(25, { node: 1 });
  const start = performance.now();
  await query(three.url, "INSERT INTO notes VALUES (1)");
  assert.ok(performance.now() - start >= 50);

  await three.kill(2);
  await assert.rejects(once(socketTo(three.node(2)), "connect"), { code: "ECONNREFUSED" });

  await three.pause(3);
  const paused = socketTo(three.node(3));
  paused.write(SSL_REQUEST);
  const answer = once(paused, "data").finally(() => paused.destroy());
  assert.equal(await Promise.race([answer, setTimeout(200, "silent")]), "silent");
  await three.heal();
  await answer;
  assert.deepEqual(await query(three.node(2).url, "SELECT id FROM notes"), [[1]]);
});
