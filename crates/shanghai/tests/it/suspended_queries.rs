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

#[test]
fn a_loop_and_a_cursor_go_on_after_one_statement_has_outgrown_the_memory() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE SEQUENCE s; CREATE TABLE t (id int PRIMARY KEY, n int, filler text);
         INSERT INTO t SELECT i, 1 FROM generate_series(1, 2500) i",
    );
    // The first two read their input ahead. The third has to run to its end.
    for (rest, calls) in [("", 20), ("ORDER BY -id", 20), ("WHERE random() < 2 ORDER BY -id", 2500)]
    {
        let script = format!(
            "BEGIN; SET LOCAL transaction_memory = '256kB'; SELECT setval('s', 1, false);
             DECLARE c CURSOR FOR SELECT n + 0 * nextval('s') FROM t {rest};
             MOVE 1 IN c; UPDATE t SET n = 2, filler = repeat('x', 200);
             MOVE 19 IN c; SELECT currval('s'); FETCH LAST FROM c; ROLLBACK"
        );
        assert_eq!(psql(&server, &script).trim(), format!("1\n{calls}\n1"), "{rest}");
    }
    psql(
        &server,
        "SET transaction_memory = '256kB';
         DO $$ DECLARE r record; BEGIN
           FOR r IN SELECT id, n, random() FROM t LOOP
             ASSERT r.n = 1;
             IF r.id = 2 THEN UPDATE t SET n = 2, filler = repeat('x', 200); END IF;
           END LOOP;
         END $$",
    );
}

#[test]
fn an_exception_block_in_a_loop_undoes_no_write_of_the_loops_query() {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int PRIMARY KEY, filler text); CREATE TABLE log (id int);
         INSERT INTO t SELECT generate_series(1, 40);
         CREATE FUNCTION logged(id int) RETURNS bool LANGUAGE plpgsql
           AS $$ BEGIN INSERT INTO log VALUES (id); RETURN true; END $$",
    );
    let filler = crate::incompressible(5000);
    for query in ["SELECT id, logged(id) FROM t", "SELECT id FROM t WHERE logged(id) ORDER BY id"] {
        let script = format!(
            "SET transaction_memory = '4MB'; TRUNCATE log;
             DO $$ DECLARE r record; BEGIN
               FOR r IN {query} LOOP
                 CONTINUE WHEN r.id <> 2;
                 BEGIN
                   UPDATE t SET filler = {filler};
                   DELETE FROM t WHERE filler = '';
                   RAISE 'undo';
                 EXCEPTION WHEN raise_exception THEN
                 END;
               END LOOP;
             END $$;
             SELECT count(*) FROM log"
        );
        assert_eq!(psql(&server, &script).trim(), "40", "{query}");
    }
}
