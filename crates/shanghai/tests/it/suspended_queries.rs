//! A query with volatile functions that waits for its next fetch, while its transaction writes to disk.

use crate::node;
use testkit::psql;

#[test]
fn a_loop_keeps_its_snapshot_when_its_transaction_outgrows_its_memory() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int PRIMARY KEY, n int, filler text);
         INSERT INTO t SELECT i, 1, repeat('x', 500) FROM generate_series(1, 600) i;
         CREATE FUNCTION total() RETURNS int LANGUAGE plpgsql SET transaction_memory = '64kB' AS $$
         DECLARE r record; total int := 0;
         BEGIN
           FOR r IN SELECT id, n FROM t WHERE random() < 2 ORDER BY id LOOP
             UPDATE t SET n = n + 1 WHERE id = 601 - r.id;
             total := total + r.n;
           END LOOP;
           RETURN total;
         END $$",
    );
    assert_eq!(psql(&server, "SELECT total()").trim(), "600");
    assert_eq!(psql(&server, "SELECT sum(n) FROM t").trim(), "1200");
}
