//! Statistics objects come back from a backup with their tables.

use super::{Folder, run};
use crate::node;

const LISTED: &str = "SELECT pg_get_statisticsobjdef(oid) FROM pg_statistic_ext ORDER BY stxname";

#[test]
fn a_restored_table_brings_its_statistics_objects_under_free_names() {
    let node = node();
    let server = node.server();
    run(&server, "CREATE TABLE t (a int, b int); CREATE SCHEMA other");
    run(&server, "CREATE STATISTICS other.s (mcv) ON a, b FROM t");
    let folder = Folder::new();
    folder.back_up(&server);
    folder.run(&server, "RESTORE TABLE t FROM $url AS u");
    let copy = "CREATE STATISTICS other.s_1 (mcv) ON a, b FROM u";
    let original = "CREATE STATISTICS other.s (mcv) ON a, b FROM t";
    assert_eq!(run(&server, LISTED), format!("{original}\n{copy}"));
    run(&server, "DROP STATISTICS other.s");
    assert_eq!(run(&server, LISTED), copy);
}
