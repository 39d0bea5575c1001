//! Checks of backup chains (`backup::Checker`), and what the cluster does about a chain that does not restore.
//!
//! A backup, a restore or SHOW BACKUPS that finds a fault records it, which degrades the cluster. The next backup to that destination is
//! full, and clears the record when it succeeds.

use super::{Backups, is_about_a_file, schedule};
use backup::{Chain, Checker, Destination, Finding};
use core_domain::Timestamp;
use core_domain::history::hold_key;
use jobs::Run;
use parking_lot::Mutex;
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

/// A node remembers its checks for so many destinations.
const DESTINATIONS_MAX: usize = 8;

/// What this node has checked.
#[derive(Default)]
pub(crate) struct Chains {
    /// By URL, the last used one last. A job takes its checker out while it works.
    checkers: Mutex<VecDeque<(String, Checker)>>,
    found_broken: AtomicU64,
}

/// How often this node has found that the newest chain of a destination does not restore.
pub fn broken_chains_found(server: &Server) -> u64 {
    Backups::of(server).chains.found_broken.load(Ordering::Relaxed)
}

impl Chains {
    /// Call it when a full backup has replaced `chain`, or when its files must be read again.
    pub(super) fn forget(&self, url: &str, chain: Option<Timestamp>) {
        for (_, checker) in self.checkers.lock().iter_mut().filter(|(own, _)| own == url) {
            chain.into_iter().for_each(|chain| checker.forget(chain));
        }
    }

    fn take(&self, url: &str) -> Checker {
        let mut checkers = self.checkers.lock();
        let found = checkers.iter().position(|(own, _)| own == url);
        found.and_then(|at| checkers.remove(at)).map(|(_, checker)| checker).unwrap_or_default()
    }

    fn put_back(&self, url: &str, checker: Checker) {
        let mut checkers = self.checkers.lock();
        checkers.push_back((url.to_owned(), checker));
        if checkers.len() > DESTINATIONS_MAX {
            checkers.pop_front();
        }
    }
}

/// Why `chain`, the newest one of `destination`, does not restore.
pub(super) async fn fault_of(
    run: &Run<Server>,
    destination: &Destination,
    chain: &Chain,
) -> SqlResult<Option<String>> {
    let (server, url) = (&run.server, destination.url());
    if let Some(fault) = schedule::known_fault(server, url).await? {
        return Ok(Some(fault));
    }
    let mut checker = Backups::of(server).chains.take(url);
    let finding = checker.check(destination, chain, run).await;
    Backups::of(server).chains.put_back(url, checker);
    Ok(match finding? {
        Finding::Sound { .. } => None,
        Finding::Broken { fault, .. } => Some(fault.to_string()),
    })
}

/// Deletes the chains that are not needed to restore `oldest` or any later moment. Returns how many.
pub(super) async fn expire(
    run: &Run<Server>,
    destination: &Destination,
    oldest: Timestamp,
) -> SqlResult<usize> {
    let server = &run.server;
    let mut checker = Backups::of(server).chains.take(destination.url());
    let expired = checker.expire(destination, oldest, run).await;
    Backups::of(server).chains.put_back(destination.url(), checker);
    Ok(expired?)
}

pub(super) async fn note_broken(server: &Server, url: &str, reason: &str) -> SqlResult<()> {
    if schedule::known_fault(server, url).await?.as_deref() != Some(reason) {
        schedule::note_broken(server, url, reason).await?;
        Backups::of(server).chains.found_broken.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// A statement that reads backups has met a bad file in `chain`, or in the newest one if that is `None`. It matters if this
/// cluster's backups are still extending that chain.
pub(super) async fn note_bad_file(
    server: &Server,
    destination: &Destination,
    chain: Option<Timestamp>,
    error: &SqlError,
) {
    let url = destination.url();
    let note = async {
        let reading = records::begin_reading(&*server.kv).await?;
        let hold: Option<Timestamp> = records::read_record(&*reading, &hold_key(url)).await?;
        let newest = Chain::newest(destination).await?.map(|newest| newest.start);
        if newest.is_some_and(|start| chain.is_none_or(|own| own == start) && Some(start) <= hold) {
            Backups::of(server).chains.forget(url, newest);
            note_broken(server, url, &error.message).await?;
        }
        Ok::<(), SqlError>(())
    };
    if is_about_a_file(error)
        && let Err(error) = note.await
    {
        tracing::warn!(
            target: "sql::backups::chains",
            url, %error, "failed to record that a backup chain is broken"
        );
    }
}
