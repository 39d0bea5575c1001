//! Provisional writes of an isolated node meet triggers, partitions, policies, and the schema changes of the others.

use super::cluster::{A, B, C, Cluster, Fault};
use crate::value;
use core_domain::limits::Limit;
use simulator::script::{Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;
use testkit::session::Session;

const LATER_WINS: &str = "WITH (conflict_resolution = 'last_write_wins')";
const SUMS: &str = "WITH (conflict_resolution = 'merge_columns', merge.n = 'sum')";
const OPEN: &str = "SELECT count(*) FROM shanghai.conflicts WHERE is_open";

/// Also returns an eventual session on A, whose replicas serve all of `setup`.
fn start(site: Site, setup: &str) -> (Cluster, Session) {
    let cluster = Cluster::start(site, setup);
    let mut writer = cluster.session(A);
    writer.run("SET consistency = 'eventual'; SET handoff_copies = 0");
    // Virtual time, for the closed timestamps of every range.
    sleep(Duration::from_secs(3));
    (cluster, writer)
}

/// Each statement is a transaction. Those of `local` run on A while it is cut off, and then those of `central` on B.
fn diverge(cluster: &mut Cluster, writer: &mut Session, local: &[&str], central: &[&str]) {
    cluster.inject(Fault::Isolation);
    for sql in local {
        writer.commit(sql);
    }
    let mut centre = cluster.session(B);
    for sql in central {
        centre.commit(sql);
    }
    cluster.heal();
}

/// A strong session that sees all writes of A.
fn merged(cluster: &Cluster) -> Session {
    cluster.session(A).until("SELECT count(*) FROM shanghai.provisional_writes", "0");
    cluster.session(B)
}

fn resolution(session: &mut Session, table: &str, choice: &str) -> String {
    let id = value(
        session,
        &format!(
            "SELECT min(id) FROM shanghai.conflicts WHERE is_open AND table_name = 'public.{table}'"
        ),
    );
    format!("SELECT shanghai.resolve_conflict('{id}', '{choice}')")
}

#[apply(simulated_cluster!)]
fn only_a_long_backlog_leaves_repeated_conflicts_unrecorded(site: Site) {
    Limit::RecordedChanges.shrink();
    let setup =
        format!("CREATE TABLE t (id int PRIMARY KEY, n int) {SUMS}; INSERT INTO t VALUES (1, 0)");
    let (mut cluster, mut writer) = start(site, &setup);
    let mut records_after = |writes: usize, total: &str| -> usize {
        let local = vec!["UPDATE t SET n = n + 1"; writes];
        diverge(&mut cluster, &mut writer, &local, &["UPDATE t SET n = n + 1000"]);
        let mut reader = merged(&cluster);
        assert_eq!(value(&mut reader, "SELECT n FROM t"), total);
        sleep(Duration::from_secs(10));
        value(&mut reader, "SELECT count(*) FROM shanghai.conflicts").parse().unwrap()
    };
    // The batch that reaches the limit is still recorded.
    let of_long = records_after(300, "1300");
    assert!((10..200).contains(&of_long), "{of_long}");
    assert_eq!(records_after(5, "2305"), of_long + 5);
}

#[apply(simulated_cluster!)]
fn a_trigger_of_a_provisional_write_runs_once(site: Site) {
    let setup = format!(
        "CREATE TABLE item (id int PRIMARY KEY, n int) {SUMS}; INSERT INTO item VALUES (1, 100);
         CREATE TABLE sale (id int PRIMARY KEY, item int REFERENCES item) PARTITION BY RANGE (id) {LATER_WINS};
         CREATE TABLE low PARTITION OF sale FOR VALUES FROM (0) TO (100);
         CREATE TABLE rest PARTITION OF sale DEFAULT;
         CREATE FUNCTION sell() RETURNS trigger LANGUAGE plpgsql AS $$
           BEGIN UPDATE item SET n = n - 1 WHERE id = new.item; RETURN NULL; END $$;
         CREATE TRIGGER sells AFTER INSERT ON sale FOR EACH ROW WHEN (new.id < 100) EXECUTE FUNCTION sell()"
    );
    let (mut cluster, mut writer) = start(site, &setup);
    let local = [
        "INSERT INTO sale VALUES (1, 1), (2, 1)",
        "UPDATE sale SET id = 102 WHERE id = 2",
        "INSERT INTO item VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET n = item.n + excluded.n",
        "INSERT INTO sale VALUES (500, 1)",
    ];
    let central = [
        "UPDATE item SET n = n + 10",
        "CREATE TABLE high PARTITION OF sale FOR VALUES FROM (500) TO (600)",
    ];
    diverge(&mut cluster, &mut writer, &local, &central);
    let mut reader = merged(&cluster);
    assert_eq!(value(&mut reader, "SELECT n FROM item"), "113");
    let sales = "SELECT concat(tableoid::regclass, ' ', id) FROM sale ORDER BY id";
    assert_eq!(reader.rows(sales), ["low 1", "rest 102"]);
    // The default partition no longer admits it.
    let refused = "SELECT ours FROM shanghai.conflicts WHERE is_open";
    assert_eq!(reader.rows(refused), ["id=500 item=1"]);
}

#[apply(simulated_cluster!)]
fn a_trigger_that_needs_a_leader_keeps_its_write_from_being_provisional(site: Site) {
    let setup = format!(
        "CREATE TABLE t (id int PRIMARY KEY) {LATER_WINS}; CREATE TABLE u (id int PRIMARY KEY) {LATER_WINS};
         CREATE TABLE audit (id int);
         CREATE FUNCTION note(int) RETURNS void LANGUAGE sql AS 'INSERT INTO public.audit VALUES ($1)';
         CREATE FUNCTION audits() RETURNS trigger LANGUAGE plpgsql AS $$
           BEGIN PERFORM note(new.id); RETURN NULL; END $$;
         CREATE TRIGGER audits AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION audits()"
    );
    let (cluster, mut writer) = start(site, &setup);
    writer.commit("INSERT INTO t VALUES (1)");
    writer.run("BEGIN; INSERT INTO u VALUES (1)");
    writer.fails("INSERT INTO t VALUES (2)", "0A000");
    writer.run("ROLLBACK");
    assert_eq!(cluster.session(B).rows("SELECT id FROM audit"), ["1"]);
}

#[apply(simulated_cluster!)]
fn a_merge_leaves_alone_the_rows_that_policies_may_hide(site: Site) {
    let setup = format!(
        "CREATE ROLE ann; CREATE TABLE doc (id int PRIMARY KEY, tenant text, n int) {SUMS};
         INSERT INTO doc VALUES (1, 'ann', 0), (2, 'ann', 0); GRANT ALL ON doc TO ann;
         ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON doc USING (tenant = current_user)"
    );
    let (mut cluster, mut writer) = start(site, &setup);
    // Policies bind no role otherwise.
    cluster.session(C).commit("ALTER SYSTEM SET privileges = 'enforced'");
    for node in [A, B, C] {
        cluster.session(node).until("SHOW privileges", "enforced");
    }
    writer.run("SET ROLE ann");
    let local = [
        "UPDATE doc SET n = n + 1 WHERE id = 1",
        "UPDATE doc SET n = n + 1 WHERE id = 2",
        "INSERT INTO doc VALUES (3, 'ann', 1)",
    ];
    let central = [
        "UPDATE doc SET n = n + 10 WHERE id = 1",
        "UPDATE doc SET tenant = 'bob' WHERE id = 2",
        "INSERT INTO doc VALUES (3, 'bob', 5)",
    ];
    diverge(&mut cluster, &mut writer, &local, &central);
    let mut reader = merged(&cluster);
    let rows = reader.rows("SELECT concat_ws(' ', id, tenant, n) FROM doc ORDER BY id");
    assert_eq!(rows, ["1 ann 11", "2 bob 0", "3 bob 5"]);
    assert_eq!(value(&mut reader, OPEN), "2");
    let overwrite = resolution(&mut reader, "doc", "ours");
    reader.run("SET ROLE ann");
    assert_eq!(value(&mut reader, "SELECT count(theirs) FROM shanghai.conflicts"), "0");
    reader.fails(&overwrite, "42501");
}

#[apply(simulated_cluster!)]
fn provisional_writes_survive_rewrites(site: Site) {
    let setup = format!(
        "CREATE TABLE stock (id int PRIMARY KEY, n int, note text) {SUMS};
         CREATE TABLE price (id int PRIMARY KEY, cents int) {LATER_WINS};
         INSERT INTO stock VALUES (1, 10, 'a'), (2, 10, 'b'), (4, 10, 'd');
         INSERT INTO price VALUES (1, 100), (2, 100)"
    );
    let (mut cluster, mut writer) = start(site, &setup);
    let local = [
        "UPDATE stock SET n = n - 1 WHERE id < 3",
        "INSERT INTO stock VALUES (3, 7, 'c'), (5, 7, 'e')",
        "UPDATE stock SET n = n - 1 WHERE id = 3",
        "DELETE FROM stock WHERE id = 4",
        "UPDATE price SET cents = 101",
    ];
    let central = [
        "UPDATE stock SET n = n + 10 WHERE id = 1",
        "UPDATE price SET cents = 200 WHERE id = 2",
        "ALTER TABLE stock ALTER id TYPE bigint USING id::bigint, ALTER n TYPE numeric(8, 1)",
        "ALTER TABLE stock RENAME note TO remark",
        "ALTER TABLE stock ADD tag uuid NOT NULL DEFAULT gen_random_uuid()",
        "CREATE TABLE tags AS SELECT id, tag FROM stock",
        "ALTER TABLE price ALTER id TYPE bigint",
    ];
    diverge(&mut cluster, &mut writer, &local, &central);
    assert_eq!(writer.rows("SELECT id FROM stock ORDER BY id"), ["1", "2", "3", "5"]);
    let mut reader = merged(&cluster);
    let rows = reader.rows("SELECT concat_ws(' ', id, n, remark) FROM stock ORDER BY id");
    assert_eq!(rows, ["1 19.0 a", "2 9.0 b", "3 6.0 c", "5 7.0 e"]);
    assert_eq!(value(&mut reader, "SELECT count(*) FROM stock JOIN tags USING (id, tag)"), "2");
    assert_eq!(reader.rows("SELECT cents FROM price ORDER BY id"), ["101", "200"]);
    // The rewrite has erased the time of the other change. The open conflict survives the next one too.
    assert_eq!(value(&mut reader, OPEN), "1");
    reader.commit("ALTER TABLE price ALTER cents TYPE numeric");
    let ours = resolution(&mut reader, "price", "ours");
    assert_eq!(value(&mut reader, &ours), "id=2 cents=101");
    assert_eq!(reader.rows("SELECT cents FROM price ORDER BY id"), ["101", "101"]);
}

#[apply(simulated_cluster!)]
fn a_policy_on_the_whole_row_covers_columns_that_were_added_later(site: Site) {
    let setup = format!(
        "CREATE TABLE doc (id int PRIMARY KEY) {LATER_WINS}; ALTER TABLE doc ENABLE ROW LEVEL SECURITY;
         CREATE POLICY own ON doc USING (to_jsonb(doc) ->> 'tenant' = current_user);
         ALTER TABLE doc ADD tenant text, ADD n int;
         ALTER TABLE doc SET (conflict_resolution = 'merge_columns'); INSERT INTO doc VALUES (1, 'ann', 0)"
    );
    let (mut cluster, mut writer) = start(site, &setup);
    let central = ["UPDATE doc SET tenant = 'bob'"];
    diverge(&mut cluster, &mut writer, &["UPDATE doc SET n = 1"], &central);
    let mut reader = merged(&cluster);
    assert_eq!(reader.rows("SELECT concat_ws(' ', tenant, n) FROM doc"), ["bob 0"]);
    assert_eq!(value(&mut reader, OPEN), "1");
}

#[apply(simulated_cluster!)]
fn a_provisional_update_keeps_a_column_that_was_filled_before_a_rewrite(site: Site) {
    let setup = format!(
        "CREATE TABLE t (id int PRIMARY KEY, n int) {LATER_WINS}; INSERT INTO t VALUES (1, 0)"
    );
    let (mut cluster, mut writer) = start(site, &setup);
    let central = [
        "ALTER TABLE t ADD note text",
        "UPDATE t SET note = 'filled'",
        "ALTER TABLE t ALTER n TYPE numeric",
    ];
    diverge(&mut cluster, &mut writer, &["UPDATE t SET n = 1"], &central);
    let mut reader = merged(&cluster);
    assert_eq!(reader.rows("SELECT concat_ws(' ', n, note) FROM t"), ["1 filled"]);
    assert_eq!(value(&mut reader, OPEN), "0");
}

#[apply(simulated_cluster!)]
fn a_provisional_write_that_cannot_be_applied_is_an_open_conflict(site: Site) {
    let tables = ["emptied", "gone", "kept", "narrowed", "scaled"];
    let create = |name| format!("CREATE TABLE {name} (id int PRIMARY KEY, n bigint) {LATER_WINS}");
    let (mut cluster, mut writer) = start(site, &tables.map(create).join("; "));
    let local = [
        "INSERT INTO emptied VALUES (1, 5)",
        "INSERT INTO gone VALUES (1, 6); INSERT INTO kept VALUES (1, 0)",
        "INSERT INTO narrowed VALUES (1, 5000000000)",
        "INSERT INTO scaled VALUES (1, 7); INSERT INTO kept VALUES (2, 0)",
    ];
    let central = [
        "TRUNCATE emptied",
        "DROP TABLE gone",
        "ALTER TABLE narrowed ALTER n TYPE int",
        "ALTER TABLE scaled ALTER n TYPE bigint USING n * 100",
    ];
    diverge(&mut cluster, &mut writer, &local, &central);
    let mut reader = merged(&cluster);
    let open = "SELECT table_name || ' ' || ours FROM shanghai.conflicts WHERE is_open ORDER BY 1";
    let expected = [
        "public.emptied id=1 n=5",
        "public.gone id=1 n=6",
        "public.kept id=2 n=0",
        "public.narrowed id=1 n=5000000000",
        "public.scaled id=1 n=7",
    ];
    assert_eq!(reader.rows(open), expected);
    let unscaled = resolution(&mut reader, "scaled", "ours");
    reader.fails(&unscaled, "55000");
    for (table, choice) in tables.into_iter().zip(["ours", "table", "ours", "table", "table"]) {
        let sql = resolution(&mut reader, table, choice);
        reader.commit(&sql);
    }
    assert_eq!(value(&mut reader, OPEN), "0");
    assert_eq!(value(&mut reader, "SELECT n FROM emptied"), "5");
    assert_eq!(reader.rows("SELECT id FROM kept ORDER BY id"), ["1", "2"]);
}
