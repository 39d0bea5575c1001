//! Real small disks fill up. No node may exit, and each remedy in the runbook must bring the cluster back to health.

mod loads;
mod site;

use crate::placement::until_health;
use loads::{INSERT, TABLE};
use site::{Site, small_bytes};
use storage::{Cf, Engine, EngineReader, RocksEngine, RocksOptions, WriteBatch};

#[test]
fn a_node_starts_again_and_again_on_a_disk_without_a_free_byte() {
    let mut site = Site::start(&[1 << 30]);
    site.run(TABLE);
    site.run(INSERT);
    for left in (97..100).rev() {
        site.occupy();
        until_health(&site.nodes[0], |health| health.contains("disk_full"));
        site.run("DELETE FROM t WHERE id = (SELECT id FROM t LIMIT 1)");
        site.nodes[0].kill9();
        site.occupy();
        site.nodes[0].start();
        site.nodes[0].wait_ready();
        assert_eq!(site.run("SELECT count(*) FROM t"), left.to_string());
    }
    std::fs::remove_file(site.occupy()).unwrap();
    site.assert_recovers();
    let dir = site.nodes[0].data_dir();
    let ballast = || dir.join("engine/BALLAST").metadata().unwrap().len();
    let reserve = storage::space_of(&dir).unwrap().reserve();
    testkit::overtime::blocking_until(|| ballast() == reserve);
    assert_eq!(ballast(), reserve);
}

#[test]
fn a_write_waits_for_space_when_the_ballast_is_gone_too() {
    let dir = tempfile::tempdir().unwrap();
    let _disk = testkit::disk::Disk::mount_in_memory(dir.path(), 64 << 20);
    let (filler, engine_dir) = (dir.path().join("filler"), dir.path().join("engine"));
    let open = || RocksEngine::open(&engine_dir, &RocksOptions::default()).unwrap();
    let (engine, value) = (open(), |number: u8| vec![number; 300_001]);
    std::fs::write(&filler, vec![1; 64 << 20]).unwrap_err();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for number in 0..50 {
                let mut batch = WriteBatch::new();
                batch.put(Cf::Raft, vec![number], value(number));
                engine.write(batch, true).unwrap();
            }
        });
        let is_used_up = || {
            engine_dir.join("BALLAST").metadata().unwrap().len() == 0
                && storage::space_of(&engine_dir).unwrap().available < 1 << 20
        };
        testkit::overtime::blocking_until(is_used_up);
        std::thread::sleep(std::time::Duration::from_millis(300));
        let has_waited = !writer.is_finished();
        std::fs::remove_file(&filler).unwrap();
        assert!(has_waited);
    });
    drop(engine);
    let engine = open();
    for number in 0..50 {
        assert!(engine.get(Cf::Raft, &[number]).unwrap().unwrap() == value(number), "{number}");
    }
}

#[test]
fn spills_and_backups_leave_the_reserve_alone() {
    let mut site = Site::start(&[1 << 30]);
    let (dir, elsewhere) = (site.nodes[0].data_dir(), crate::backups::Folder::new());
    let filler = std::fs::File::options().write(true).open(site.occupy()).unwrap();
    let reserve = storage::space_of(&dir).unwrap().reserve();
    filler.set_len(filler.metadata().unwrap().len() - reserve / 4).unwrap();

    let refusal = site.ask(&format!("BACKUP INTO 'file://{}/backups'", dir.display())).unwrap_err();
    assert!(refusal.contains("no space left on device"), "{refusal}");
    site.run(&format!("BACKUP INTO '{}'", elsewhere.url));
    site.run("ALTER SYSTEM SET query_memory = '16MB'");
    let sort = "SELECT length(b) FROM (SELECT repeat(md5(n::text), 32) AS b FROM generate_series(1, 24000) n ORDER BY 1 OFFSET 23999) s";
    let refusal = site.ask(sort).unwrap_err();
    assert!(refusal.starts_with("ERROR 53100"), "{refusal}");

    site.restart();
    filler.set_len(0).unwrap();
    site.assert_recovers();
    assert_eq!(site.run(sort), "1024");
}

#[test]
fn a_paused_replica_gets_its_space_back_after_a_drop() {
    let mut site = Site::start(&[4 << 30, 4 << 30, small_bytes()]);
    site.run(TABLE);
    for _ in 0..small_bytes() / 700_000 {
        site.run(INSERT);
    }
    site.nodes[2].wait_for_log("pausing the replicas");
    site.run("DROP TABLE t");
    site.assert_recovers();
}

#[test]
fn a_delete_that_does_not_fit_is_refused_and_smaller_ones_work() {
    let mut site = Site::start(&[small_bytes()]);
    // A tombstone is as large as such a row.
    site.run("CREATE TABLE t (id bytea PRIMARY KEY)");
    site.fill("INSERT INTO t SELECT gen_random_bytes(8) || noise(2) FROM generate_series(1, 400)");
    let refusal = site.ask("DELETE FROM t").unwrap_err();
    assert!(refusal.contains("delete fewer rows at a time"), "{refusal}");
    let some = "DELETE FROM t WHERE id < '\\x04'";
    crate::consistency::until("the rollback has made room", &site.nodes[0].server(), some, |_| {
        true
    });
    site.run("TRUNCATE t");
    site.assert_recovers();
}

#[test]
fn a_filling_disk_refuses_an_online_rewrite_and_gives_up_dropped_tables() {
    let mut site = Site::start(&[1 << 30]);
    site.run(TABLE);
    site.run(&[INSERT; 4].join(";"));
    site.run("CREATE TABLE gone AS SELECT 1");
    site.run("DROP TABLE gone");
    // The rows are then in files, whose sizes are the estimate.
    site.restart();
    assert_eq!(site.count("shanghai.recoverable"), 1);
    site.occupy();
    testkit::overtime::blocking_until(|| site.count("shanghai.recoverable") == 0);
    assert_eq!(site.count("shanghai.recoverable"), 0);
    let refusal = site.ask("ALTER TABLE t ADD r float DEFAULT random()").unwrap_err();
    assert!(refusal.contains("too little disk space for this schema change"), "{refusal}");
}
