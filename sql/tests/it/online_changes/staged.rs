//! The rows and index entries that a job commits before the catalog names them.

use super::{migrator_and_writer, says, stored_entries, succeeds};
use crate::harness::{Database, until};
use catalog::FunctionResults;
use schema_changes::CatalogChange;
use schema_changes::checkpoint::is_undisturbed;
use schema_changes::namespace::alter_database;
use schema_changes::private::SchemaLocks;

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_out_the_entries_of_an_unfinished_index() {
    let (database, directory) = (Database::new(), tempfile::tempdir().unwrap());
    let table = "create table t (id int primary key, a int); insert into t select i, i from generate_series(1, 500) i";
    let (mut migrator, mut writer) = migrator_and_writer(&database, table).await;
    let (mut operator, backups) = (database.connect().await, directory.path().display());
    let cancel = format!("select pg_cancel_backend({})", migrator.session.backend_key().0);
    succeeds(&mut writer, "begin; update t set a = 0 where id = 1").await;
    let back_up_and_cancel = async {
        let phase = "select phase from pg_stat_progress_create_index";
        let waits =
            async || database.connect().await.run(phase).await.contains("waiting for locks");
        until("the entries are staged", waits).await;
        succeeds(&mut operator, &format!("backup into 'file://{backups}'")).await;
        succeeds(&mut operator, &cancel).await;
    };
    tokio::join!(says(&mut migrator, "create index on t (a)", "57014"), back_up_and_cancel);
    succeeds(&mut writer, "commit").await;
    succeeds(&mut operator, &format!("restore table t from 'file://{backups}' as copy")).await;
    says(&mut operator, "select count(*) from copy", "500\n").await;
    // The backup holds garbage collection back until then.
    succeeds(&mut operator, "alter system set backup_gc_wait_max = '1s'").await;
    assert_eq!(stored_entries(&database).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_does_not_outlive_a_switch_of_function_results() {
    let database = Database::new();
    database.connect().await;
    let then = database.server.catalog.refresh().await.unwrap();
    let own = then.databases().next().unwrap();
    for (results, is_kept) in [(own.results, true), (FunctionResults::Released, false)] {
        let mut change = CatalogChange::new(&then, 0, 0, &[]);
        alter_database(&mut change, own.oid, |own| own.results = results).unwrap();
        assert_eq!(is_undisturbed(&then, change.catalog(), &SchemaLocks::default()), is_kept);
    }
}
