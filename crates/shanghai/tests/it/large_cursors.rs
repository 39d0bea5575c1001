//! Cursors FOR UPDATE in a transaction that outgrows its memory, and writes ahead of its COMMIT.

use crate::node;
use testkit::psql;

const OUTGROW: &str = "INSERT INTO s SELECT g, repeat('x', 900) FROM generate_series(1, 2500) g;";
const ORDERS: [&str; 2] = ["id", "id + 0"];

/// The rows that `script` is answered in a block with little memory, and its errors. `t` has 50 rows, `u` one.
fn run(script: &str) -> (String, String) {
    let node = node();
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE t (id int primary key, n int, v text); CREATE TABLE s (id int primary key, v text);
         CREATE TABLE u (n int); INSERT INTO u VALUES (0);
         INSERT INTO t SELECT g, g FROM generate_series(1, 50) g",
    );
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("script");
    std::fs::write(&file, format!("SET transaction_memory = '1MB'; BEGIN;\n{script}")).unwrap();
    let (rows, errors) = testkit::psql_file(&server, &file, &["-qAt", "-v", "VERBOSITY=verbose"]);
    (rows.split_whitespace().collect::<Vec<_>>().join(" "), errors)
}

#[test]
fn what_the_transaction_has_changed_since_does_not_come() {
    let queries = [
        "SELECT id FROM t ORDER BY id LIMIT 50 FOR UPDATE",
        "SELECT id FROM t ORDER BY id + 0 FOR UPDATE",
        "WITH x AS MATERIALIZED (SELECT id FROM t ORDER BY id FOR UPDATE) TABLE x",
    ];
    for query in queries {
        let answers = run(&format!(
            "DECLARE c CURSOR FOR {query}; FETCH c;
             DELETE FROM t WHERE id BETWEEN 2 AND 47; UPDATE t SET n = -n WHERE id = 49; {OUTGROW} FETCH ALL c;"
        ));
        assert_eq!(answers, ("1 48 50".into(), String::new()), "{query}");
    }
}

/// The second row drops out, so that another has to be found.
#[test]
fn a_scan_does_not_go_on_over_later_writes_that_were_sent_ahead() {
    let script = |change: &str| {
        format!(
            "DECLARE c CURSOR FOR SELECT id FROM t WHERE n % 10 = 0 ORDER BY id LIMIT 2 FOR UPDATE;
             DECLARE d CURSOR FOR SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE;
             DELETE FROM t WHERE id = 2; {change}; {OUTGROW} FETCH ALL c; FETCH ALL d;"
        )
    };
    assert_eq!(run(&script("")), ("10 20 1 3".into(), String::new()));
    let (rows, errors) = run(&script("UPDATE t SET n = -3 WHERE id = 3"));
    assert_eq!(rows, "10 20");
    assert!(errors.contains("53200") && errors.contains("transaction_memory"), "{errors}");
}

#[test]
fn a_loop_that_fetches_and_updates_goes_through() {
    for order in ORDERS {
        for limit in ["", "LIMIT 50"] {
            let row = |id| match limit {
                "" => "CURRENT OF c".to_owned(),
                _ => format!("id = {id}"),
            };
            let text = crate::incompressible(60_000);
            let step = |id| format!("FETCH c; UPDATE t SET v = :'text' WHERE {};", row(id));
            let steps: String = (1..=50).map(step).collect();
            let (rows, errors) = run(&format!(
                "SELECT {text} AS text \\gset
                 DECLARE c CURSOR FOR SELECT id FROM t ORDER BY {order} {limit} FOR UPDATE;
                 {steps} FETCH c; COMMIT; SELECT count(v) FROM t;"
            ));
            let expected: Vec<String> = (1..=50).chain([50]).map(|id| id.to_string()).collect();
            assert_eq!((rows, errors), (expected.join(" "), String::new()), "{order} {limit}");
        }
    }
}

/// Somebody else changes the row, so that its condition is asked again.
#[test]
fn a_second_look_does_not_see_later_writes_that_were_sent_ahead() {
    let script = |change: &str| {
        format!(
            "DECLARE c CURSOR FOR SELECT id FROM t WHERE (SELECT count(*) FROM u WHERE u.n = t.n) = 0 ORDER BY id FOR UPDATE;
             {change}; {OUTGROW}
             \\setenv PGHOST :HOST
             \\setenv PGPORT :PORT
             \\setenv PGUSER :USER
             \\setenv PGDATABASE :DBNAME
             \\! psql -Xqc 'UPDATE t SET n = 99 WHERE id = 1'
             FETCH c;"
        )
    };
    assert_eq!(run(&script("")), ("1".into(), String::new()));
    let (rows, errors) = run(&script("INSERT INTO u VALUES (99)"));
    assert!(rows.is_empty() && errors.contains("53200"), "{rows} {errors}");
}
