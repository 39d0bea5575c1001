// A stale read, and its cure by a causal token. docs/guides/testing.md says how to run this.
//
// A shop takes an order at node 1 and tells the warehouse, which reads at node 3. Cutting node 3 off turns a rare race
// into a certain one.

import assert from "node:assert/strict";
import { test } from "node:test";
import pg from "pg";
import { fixture } from "shanghai-db";

const shanghai = fixture({
  nodes: 3,
  // If node 3 leads a range when it is cut off, a write must wait for an election.
  settings: { unavailable_timeout: "30s" },
  async migrate(url) {
    const client = new pg.Client(url);
    await client.connect();
    await client.query("CREATE TABLE orders (id int PRIMARY KEY, item text)");
    await client.end();
  },
});

test("without the token, the order is missing", async (t) => {
  const { cluster, shop, warehouse } = await setUp(t);
  await cluster.partition(3);
  await placeOrder(shop);

  assert.deepEqual(await readOrders(warehouse), []);
});

test("with the token, the read fails or is fresh", async (t) => {
  const { cluster, shop, warehouse } = await setUp(t);
  await cluster.partition(3);
  const token = await placeOrder(shop);

  await assert.rejects(readOrders(warehouse, token), { code: "58030" });

  await cluster.heal();
  assert.deepEqual(await readOrders(warehouse, token), [{ item: "carp" }]);
});

/** @param {import("node:test").TestContext} t */
async function setUp(t) {
  const database = await shanghai.database(t);
  // Node 3 must know the new database before it is cut off.
  await database.cluster.catchUp();
  const shop = new pg.Client(database.urlAt(1));
  const warehouse = new pg.Client({ connectionString: database.urlAt(3), options: "-c consistency=causal" });
  for (const client of [shop, warehouse]) {
    await client.connect();
    t.after(() => client.end());
  }
  return { cluster: database.cluster, shop, warehouse };
}

/**
 * @param {pg.Client} shop
 * @returns {Promise<string>} The token, which the shop sends along with its message.
 */
async function placeOrder(shop) {
  await shop.query("INSERT INTO orders VALUES (1, 'carp')");
  return (await shop.query("SHOW causal_token")).rows[0].causal_token;
}

/**
 * @param {pg.Client} warehouse
 * @param {string} [token]
 */
async function readOrders(warehouse, token) {
  if (token) await warehouse.query("SELECT set_config('causal_token', $1, false)", [token]);
  return (await warehouse.query("SELECT item FROM orders")).rows;
}
