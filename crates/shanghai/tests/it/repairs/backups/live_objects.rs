//! A restore does no harm to the sequences and tables that are in use.

use crate::backups::{Folder, assert_has, node_with, run};
use crate::node;

#[test]
fn outlying_rows_do_not_use_a_sequence_up() {
    let (node, folder) = (node_with(&["-c", "privileges=enforced"]), Folder::new());
    let server = node.server();
    run(
        &server,
        "CREATE ROLE clerk; CREATE SEQUENCE shared;
         CREATE TABLE t (id bigint UNIQUE DEFAULT nextval('shared')); INSERT INTO t VALUES (9000000000);
         CREATE TABLE own (id serial PRIMARY KEY); INSERT INTO own VALUES (500), (2147483000)",
    );
    run(
        &server,
        "CREATE TABLE clerks (id bigint UNIQUE DEFAULT nextval('shared')); INSERT INTO clerks VALUES (9000000000);
         ALTER TABLE clerks OWNER TO clerk",
    );
    folder.back_up(&server);
    run(&server, "DROP TABLE clerks, own");
    for restore in ["RESTORE TABLE t FROM $url AS t_before", "RESTORE TABLE clerks FROM $url"] {
        let (_, warnings) = folder.run_with_warnings(&server, restore);
        assert_has(&warnings, &["\"shared\" may repeat restored numbers up to 9000000000"]);
        assert_eq!(run(&server, "SELECT nextval('shared') < 1000000"), "t");
    }
    folder.run(&server, "RESTORE TABLE own FROM $url");
    assert_eq!(run(&server, "INSERT INTO own DEFAULT VALUES RETURNING id"), "501");
}

#[test]
fn a_copy_with_a_new_name_is_not_tied_to_live_tables() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    run(
        &server,
        "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1);
         CREATE TABLE child (parent int CONSTRAINT key REFERENCES parent ON DELETE CASCADE);
         INSERT INTO child VALUES (1)",
    );
    folder.back_up(&server);
    let (_, warnings) = folder.run_with_warnings(&server, "RESTORE TABLE child FROM $url AS saved");
    assert_has(&warnings, &["of table \"saved\" is left out"]);
    run(&server, "DELETE FROM parent");
    run(&server, "DROP TABLE child, parent");
    assert_eq!(run(&server, "TABLE saved"), "1");
}
