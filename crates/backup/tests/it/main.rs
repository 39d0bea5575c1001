//! Chains in a local folder: what they restore, and what is said about missing and damaged files.

use backup::{
    BackupError, Chain, Checker, DataWriter, Destination, Finding, Link, Manifest, Pace, Rows,
    Unpaced, verify,
};
use core_domain::history::pack;
use core_domain::{Timestamp, record};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// Key, commit timestamp, and value; an empty value is a deletion.
type Version = (&'static str, u64, &'static str);

struct Folder {
    directory: tempfile::TempDir,
    destination: Destination,
}

fn link(chain: u64, start: u64, end: u64) -> Link {
    Link { chain: Timestamp(chain), start: Timestamp(start), end: Timestamp(end) }
}

impl Folder {
    /// A full backup at 10, and increments to 20 and 30.
    async fn with_chain() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let destination =
            Destination::open(&format!("file://{}", directory.path().display())).unwrap();
        let folder = Self { directory, destination };
        folder.write(link(10, 10, 10), &[("a", 3, "1"), ("b", 4, "1")]).await;
        folder
            .write(
                link(10, 10, 20),
                &[("a", 18, "4"), ("a", 15, "3"), ("a", 12, "2"), ("b", 14, "")],
            )
            .await;
        folder.write(link(10, 20, 30), &[("c", 25, "1")]).await;
        folder
    }

    /// Each version gets a file of its own.
    async fn write(&self, link: Link, versions: &[Version]) {
        let files = self.write_data(link, versions).await;
        let (start, end) = (link.start, link.end);
        let manifest = Manifest {
            timeline: core_domain::Timeline::in_step(),
            cluster: "1".into(),
            recovery: 0,
            job: 1,
            are_privileges_enforced: false,
            follows_postgresql_18: false,
            data_format: record::FORMAT,
            start,
            end,
            files,
        };
        manifest.write(&self.destination, link.chain).await.unwrap();
    }

    async fn write_data(&self, link: Link, versions: &[Version]) -> Vec<backup::DataFile> {
        let mut writer = DataWriter::new(self.destination.clone(), link);
        for (key, commit, value) in versions {
            let mut page = Vec::new();
            pack(
                &mut page,
                key.as_bytes(),
                Timestamp(*commit),
                Some(value.as_bytes()).filter(|value| !value.is_empty()),
            );
            writer.add(page.into()).await.unwrap();
            writer.end_file().await.unwrap();
        }
        writer.finish().await.unwrap()
    }

    async fn restore(&self, at: Option<u64>) -> Result<String, BackupError> {
        let (chain, at) = Chain::covering(&self.destination, at.map(Timestamp)).await?;
        let mut rows = BTreeMap::new();
        for part in chain.parts(&self.destination, at).await? {
            for page in Rows::read(&self.destination, &part, at).await? {
                rows.extend(page?);
            }
        }
        let texts =
            rows.into_iter().filter_map(|(key, value)| Some([key.as_slice(), &value?].concat()));
        Ok(String::from_utf8(texts.collect::<Vec<_>>().join(&b' ')).unwrap())
    }

    async fn check(&self, checker: &mut Checker) -> Finding {
        let chain = Chain::newest(&self.destination).await.unwrap().unwrap();
        checker.check(&self.destination, &chain, &Unpaced).await.unwrap()
    }

    fn manifest(&self, start: u64, end: u64) -> PathBuf {
        self.directory.path().join(format!("{:020}/manifests/{start:020}-{end:020}.manifest", 10))
    }

    fn data(&self, end: u64) -> PathBuf {
        self.directory.path().join(format!("{:020}/data/{end:020}/000000.zst", 10))
    }
}

#[tokio::test]
async fn every_moment_of_a_chain_is_restored_and_no_other() {
    let folder = Folder::with_chain().await;
    for (at, rows) in [
        (10, "a1 b1"),
        (11, "a1 b1"),
        (12, "a2 b1"),
        (14, "a2"),
        (17, "a3"),
        (20, "a4"),
        (25, "a4 c1"),
    ] {
        assert_eq!(folder.restore(Some(at)).await.unwrap(), rows, "at {at}");
    }
    assert_eq!(folder.restore(None).await.unwrap(), "a4 c1");
    for at in [9, 31] {
        assert!(matches!(folder.restore(Some(at)).await, Err(BackupError::NotCovered { .. })));
    }
}

#[tokio::test]
async fn overlapping_increments_give_the_same_rows() {
    let folder = Folder::with_chain().await;
    folder.write(link(10, 10, 16), &[("a", 15, "3"), ("a", 12, "2"), ("b", 14, "")]).await;
    assert_eq!(folder.restore(Some(13)).await.unwrap(), "a2 b1");
    assert_eq!(folder.restore(Some(19)).await.unwrap(), "a4");
}

#[tokio::test]
async fn data_without_a_manifest_is_no_backup() {
    let folder = Folder::with_chain().await;
    folder.write_data(link(10, 30, 40), &[("a", 35, "9")]).await;
    folder.write_data(link(50, 50, 50), &[("a", 35, "9")]).await;
    assert_eq!(folder.restore(None).await.unwrap(), "a4 c1");
    assert_eq!(
        Checker::default().expire(&folder.destination, Timestamp(99), &Unpaced).await,
        Ok(0)
    );
    for link in [link(10, 30, 40), link(10, 20, 30)] {
        link.remove_unfinished(&folder.destination).await.unwrap();
    }
    assert!(!folder.data(40).exists() && folder.data(30).exists());
}

#[tokio::test]
async fn a_gap_is_named_and_not_taken_for_the_end() {
    let folder = Folder::with_chain().await;
    std::fs::remove_file(folder.manifest(10, 20)).unwrap();
    let missing = BackupError::Missing(format!("file://{}", folder.manifest(10, 20).display()));
    assert_eq!(folder.restore(None).await, Err(missing.clone()));
    assert_eq!(folder.restore(Some(10)).await.unwrap(), "a1 b1");
    assert_eq!(verify(&folder.destination).await.unwrap()[0].problems, [missing]);
}

#[tokio::test]
async fn every_changed_byte_is_noticed() {
    let folder = Folder::with_chain().await;
    for path in [folder.manifest(20, 30), folder.data(30)] {
        let sound = std::fs::read(&path).unwrap();
        for at in 0..sound.len() {
            let mut damaged = sound.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            let verdict = verify(&folder.destination).await.unwrap().remove(0);
            assert_eq!(
                (verdict.end, verdict.problems.len()),
                (Some(Timestamp(20)), 1),
                "byte {at} of {path:?}"
            );
            assert_eq!(folder.restore(None).await, Err(verdict.problems[0].clone()));
        }
        std::fs::write(&path, sound).unwrap();
    }
    assert_eq!(verify(&folder.destination).await.unwrap()[0].problems, []);
}

#[tokio::test]
async fn retention_keeps_the_chain_that_covers_the_oldest_moment() {
    let folder = Folder::with_chain().await;
    folder.write(link(30, 30, 30), &[("a", 18, "4")]).await;
    assert_eq!(
        Checker::default().expire(&folder.destination, Timestamp(29), &Unpaced).await,
        Ok(0)
    );
    assert_eq!(
        Checker::default().expire(&folder.destination, Timestamp(30), &Unpaced).await,
        Ok(1)
    );
    assert_eq!(std::fs::read_dir(folder.directory.path()).unwrap().count(), 1);
    assert_eq!(folder.restore(None).await.unwrap(), "a4");
}

#[tokio::test]
async fn files_that_are_not_a_backups_are_ignored() {
    use std::os::unix::ffi::OsStrExt;
    let folder = Folder::with_chain().await;
    let before = Chain::all(&folder.destination).await.unwrap();
    let (root, chain) = (folder.directory.path(), format!("{:020}", 10));
    for place in [root.to_owned(), root.join(&chain), root.join(&chain).join("manifests")] {
        for name in [&b"a\tb"[..], b"\xff"] {
            std::fs::write(place.join(std::ffi::OsStr::from_bytes(name)), "").unwrap();
        }
        std::os::unix::fs::symlink("loop", place.join("loop")).unwrap();
        std::fs::create_dir(place.join("copy")).unwrap();
        std::fs::write(place.join(format!("copy/{:020}-{:020}.manifest", 30, 40)), "").unwrap();
    }
    assert_eq!(Chain::all(&folder.destination).await.unwrap(), before);
    assert!(before[0].bytes(&folder.destination).await.unwrap() > 0);
}

#[tokio::test]
async fn retention_keeps_a_sound_chain_while_its_successor_is_damaged() {
    let folder = Folder::with_chain().await;
    folder.write(link(5, 5, 5), &[("a", 3, "1")]).await;
    let sound = std::fs::read(folder.data(10)).unwrap();
    let mut checker = Checker::default();
    std::fs::write(folder.data(10), vec![0; sound.len()]).unwrap();
    assert_eq!(checker.expire(&folder.destination, Timestamp(99), &Unpaced).await, Ok(0));
    assert_eq!(folder.restore(Some(5)).await.unwrap(), "a1");
    std::fs::write(folder.data(10), sound).unwrap();
    assert_eq!(checker.expire(&folder.destination, Timestamp(99), &Unpaced).await, Ok(1));
}

#[tokio::test]
async fn checks_read_a_large_chain_in_turns_and_see_all_sizes_each_time() {
    let folder = Folder::with_chain().await;
    folder.write(link(10, 30, 40), &[("d", 35, "1"); 100]).await;
    let mut checker = Checker::default();
    assert_eq!(folder.check(&mut checker).await, Finding::Sound { unread: 43 });
    assert_eq!(folder.check(&mut checker).await, Finding::Sound { unread: 0 });

    let last = folder.data(40).with_file_name("000099.zst");
    std::fs::write(&last, "short").unwrap();
    for checker in [&mut checker, &mut Checker::default()] {
        let Finding::Broken { fault, sound_to } = folder.check(checker).await else {
            panic!("a truncated file was not noticed");
        };
        assert!(fault.to_string().contains("000099.zst is damaged: it has 5 bytes"), "{fault}");
        assert_eq!(sound_to, Some(Timestamp(30)));
    }
}

/// Counts the bytes that checks have read.
#[derive(Default)]
struct Meter(AtomicUsize);

impl Pace for Meter {
    fn pause(&self, _: Instant, bytes: usize) -> BoxFuture<'_, ()> {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test]
async fn retention_with_a_backlog_reads_one_chain_at_a_time_in_paced_turns() {
    let folder = Folder::with_chain().await;
    folder.write(link(10, 30, 40), &[("d", 35, "1"); 100]).await;
    for start in [4, 5] {
        folder.write(link(start, start, start), &[("a", 3, "1")]).await;
    }
    let (mut checker, meter) = (Checker::default(), Meter::default());
    assert_eq!(checker.expire(&folder.destination, Timestamp(99), &meter).await, Ok(0));
    folder.write(link(50, 50, 50), &[("d", 35, "1"); 100]).await;
    for deleted in [2, 0, 1] {
        assert!(meter.0.swap(0, Ordering::Relaxed) > 0);
        assert_eq!(checker.expire(&folder.destination, Timestamp(99), &meter).await, Ok(deleted));
    }
}
