// Reads a change feed with pg-logical-replication, which confirms each position plus one.

const { Client } = require("pg");
const { LogicalReplicationService, PgoutputPlugin } = require("pg-logical-replication");

async function readTransaction(sql) {
  const service = new LogicalReplicationService({}, { acknowledge: { auto: false, timeoutSeconds: 0 } });
  let isDone = false;
  const end = await new Promise((resolve, reject) => {
    service.on("error", reject).on("data", (lsn, message) => {
      if (!isDone) console.log(message.tag, JSON.stringify([message.key, message.new]));
      isDone ||= message.tag === "commit";
      if (isDone) resolve(lsn);
    });
    service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ["events"] }), "feed").catch(reject);
  });
  await service.acknowledge(end);
  await until(sql, `confirmed_flush_lsn >= '${end}'`);
  await service.stop();
  await until(sql, "NOT active");
}

async function until(sql, condition) {
  while ((await sql.query(`SELECT FROM pg_replication_slots WHERE ${condition}`)).rowCount === 0) await sql.query("SELECT pg_sleep(0.05)");
}

async function main() {
  const sql = new Client();
  await sql.connect();
  await sql.query("CREATE TABLE events (id int PRIMARY KEY, what jsonb); CREATE PUBLICATION events FOR TABLE events");
  await sql.query("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')");
  await sql.query("INSERT INTO events VALUES (1, '[1]'); UPDATE events SET id = 2");
  await sql.query("DELETE FROM events");
  await readTransaction(sql);
  await readTransaction(sql);
  await sql.end();
}

main();
