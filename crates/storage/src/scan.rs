//! Scans of the versions that are visible at one timestamp.

use crate::engine::{Cf, EngineIterator, EngineReader, IterOptions};
use crate::error::StorageResult;
use crate::gc::Run;
use crate::hidden::{Fates, VisibleWriter};
use crate::keyspace::{SUFFIX, behind_versions, decode_key_into, span_bounds, version_timestamp};
use crate::mvcc::{StoredVersion, Version, seen};
use bytes::Bytes;
use core_domain::{Key, Span, Timestamp, TxnId};

/// The cursor takes this many steps before a seek is cheaper.
const STEPS_MAX: usize = 8;

/// A scan of a span in either direction, over a cursor of its own. It leaves out deletions, and allocates nothing per row.
///
/// A table that is used as a queue has many deleted keys side by side. The scan reports the longest such run, and skips
/// runs that it is given.
pub struct Scan<'a> {
    cursor: Box<dyn EngineIterator + 'a>,
    at: Timestamp,
    reverse: bool,
    fates: Option<&'a dyn Fates>,
    /// The far bound of the span that was entered last, as an engine key.
    bound: Option<Vec<u8>>,
    /// How many parts in a row were entered by a seek.
    seeks: usize,
    /// The key that was read last, as a user key and as the prefix of its versions' engine keys.
    key: Vec<u8>,
    prefix: Vec<u8>,
    /// Its visible version, and that version's value.
    visible: Option<Visible>,
    value: Vec<u8>,
    /// Runs of keys that a reader at `at` sees nothing of.
    leaps: Vec<Run>,
    /// Versions stepped over.
    steps: u64,
    /// The run of deleted keys that the scan is in, and the longest before it.
    run: Option<Run>,
    longest: Option<Run>,
}

#[derive(Clone, Copy)]
struct Visible {
    commit: Timestamp,
    start: TxnId,
    is_deletion: bool,
}

impl<'a> Scan<'a> {
    pub fn new(reader: &'a dyn EngineReader, span: &Span, at: Timestamp, reverse: bool) -> Self {
        let (lower, upper) = span_bounds(span);
        Self::between(reader, lower, upper, at, reverse)
    }

    /// With bounds that are engine keys.
    pub(crate) fn between(
        reader: &'a dyn EngineReader,
        lower: Vec<u8>,
        upper: Option<Vec<u8>>,
        at: Timestamp,
        reverse: bool,
    ) -> Self {
        let options = IterOptions { lower: Some(lower), upper, ..IterOptions::default() };
        let mut cursor = reader.iter(Cf::Data, options);
        if reverse {
            cursor.seek_to_last();
        } else {
            cursor.seek_to_first();
        }
        Self {
            cursor,
            at,
            reverse,
            fates: None,
            bound: None,
            seeks: 0,
            key: Vec::new(),
            prefix: Vec::new(),
            visible: None,
            value: Vec::new(),
            leaps: Vec::new(),
            steps: 0,
            run: None,
            longest: None,
        }
    }

    /// `leaps`: keys that were all deleted at or before the scan's timestamp, and not written since.
    pub fn leaping(self, leaps: &[Run]) -> Self {
        Self { leaps: leaps.to_vec(), ..self }
    }

    /// Asks `fates` about hidden versions; without, none is seen.
    pub fn with(mut self, fates: Option<&'a dyn Fates>) -> Self {
        self.fates = fates;
        self
    }

    /// Restricts the scan to a part of its span, which lies after all that it has read. The bounds are engine keys.
    pub(crate) fn enter(&mut self, lower: &[u8], upper: Option<&[u8]>) {
        // The keys between two parts are not examined, so a run cannot continue across them.
        self.end_run();
        let (near, far) = if self.reverse { (upper, Some(lower)) } else { (Some(lower), upper) };
        self.bound = far.map(<[u8]>::to_vec);
        let Some(near) = near else { return };
        let reverse = self.reverse;
        let is_before = |key: &[u8]| (key < near) != reverse;
        // Where the parts lie far apart, steps are wasted, so only an occasional part tries them.
        let tries_steps = self.seeks < 2 || self.seeks.is_multiple_of(STEPS_MAX);
        for _ in 0..if tries_steps { STEPS_MAX / 2 } else { 0 } {
            if !self.cursor.position().is_some_and(is_before) {
                break;
            }
            if reverse { self.cursor.prev() } else { self.cursor.next() }
        }
        let is_far = self.cursor.position().is_some_and(is_before);
        self.seeks = if is_far { self.seeks + 1 } else { 0 };
        if is_far {
            // No version's key equals a bound, which has no timestamp.
            if reverse { self.cursor.seek_for_prev(near) } else { self.cursor.seek(near) }
        }
    }

    /// Calls `take` with the key and value of each visible row, until it returns true. Then the scan is over, and this
    /// returns that row's key.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn visit(
        &mut self,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<Option<&[u8]>> {
        loop {
            if !self.reverse && self.leaps.is_empty() && self.visit_live_rows(&mut take)? {
                return Ok(Some(&self.key));
            }
            if !self.advance()? {
                return Ok(None);
            }
            if take(&self.key, &self.value) {
                return Ok(Some(&self.key));
            }
        }
    }

    /// The common case of a forward scan, without a copy of the values. It stops at the first key whose newest version
    /// is invisible or a deletion. True if `take` has had enough.
    #[inline]
    fn visit_live_rows(
        &mut self,
        take: &mut impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<bool> {
        self.visible = None;
        // Neighbouring rows tend to be of one large transaction, whose fate is asked once.
        let mut large: Option<(VisibleWriter, Visible)> = None;
        while let Some((stored, value)) = self.cursor.entry() {
            let commit = version_timestamp(stored);
            if self.visible.is_some() && is_version_of(stored, &self.prefix) {
                self.forward(commit)?;
                self.visible = None;
                continue;
            }
            if commit > self.at || self.bound.as_deref().is_some_and(|bound| stored >= bound) {
                break;
            }
            let known =
                large.and_then(|(writer, visible)| Some((writer.value_of(value)?, visible)));
            let (value, visible) = match known {
                Some(known) => known,
                None => {
                    let Some(StoredVersion { commit, start, value: Some(row) }) =
                        seen(self.fates, commit, value, self.at)?
                    else {
                        break;
                    };
                    let visible = Visible { commit, start, is_deletion: false };
                    large = VisibleWriter::of(value).map(|writer| (writer, visible)).or(large);
                    (row, visible)
                }
            };
            self.key.clear();
            let length = decode_key_into(stored, &mut self.key)?;
            if take(&self.key, value) {
                return Ok(true);
            }
            self.prefix.clear();
            self.prefix.extend_from_slice(&stored[..length]);
            self.visible = Some(visible);
            self.cursor.next();
            self.steps += 1;
            if self.run.is_some() {
                self.end_run();
            }
        }
        Ok(false)
    }

    /// Moves to the next visible row. False at the end.
    fn advance(&mut self) -> StorageResult<bool> {
        while let Some(commit) = self.next_key()? {
            if !self.leaps.is_empty() && self.leap() {
                continue;
            }
            if self.reverse {
                self.back(commit)?
            } else {
                self.forward(commit)?
            }
            if self.visible.is_some_and(|version| !version.is_deletion) {
                return Ok(true);
            }
        }
        self.end_run();
        Ok(false)
    }

    /// A copy of the next visible row.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn next_row(&mut self) -> StorageResult<Option<(Key, Version)>> {
        Ok(self.advance()?.then(|| self.current()).flatten())
    }

    /// The next key of a forward scan whose newest visible version, a deletion included, is younger than `since`.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    ///
    /// # Panics
    /// In a reverse scan.
    pub fn next_change(&mut self, since: Timestamp) -> StorageResult<Option<(Key, Version)>> {
        assert!(!self.reverse, "changes are looked for forwards");
        while let Some(commit) = self.next_key()? {
            self.forward(commit)?;
            if self.visible.is_some_and(|version| version.commit > since) {
                return Ok(self.current());
            }
        }
        Ok(None)
    }

    /// Versions stepped over so far.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Of what was read so far, the longest run of neighbouring keys that are deleted for every reader at or above its
    /// newest tombstone.
    pub fn longest_run(&mut self) -> Option<Run> {
        self.end_run();
        self.longest.take()
    }

    fn current(&self) -> Option<(Key, Version)> {
        let Visible { commit, start, is_deletion } = self.visible?;
        let value = (!is_deletion).then(|| Bytes::copy_from_slice(&self.value));
        Some((Key::from(self.key.as_slice()), Version { commit, start, value }))
    }

    /// Takes the key under the cursor as the current one, and returns the timestamp of that version. `None` at the end.
    fn next_key(&mut self) -> StorageResult<Option<Timestamp>> {
        let Some(stored) = self.cursor.position() else {
            return self.cursor.status().map(|()| None);
        };
        if self.bound.as_deref().is_some_and(|bound| (stored < bound) == self.reverse) {
            return Ok(None);
        }
        self.key.clear();
        let length = decode_key_into(stored, &mut self.key)?;
        self.prefix.clear();
        self.prefix.extend_from_slice(&stored[..length]);
        self.visible = None;
        Ok(Some(version_timestamp(stored)))
    }

    /// The timestamp of the version under the cursor, if that belongs to the current key.
    fn version_here(&self) -> Option<Timestamp> {
        self.cursor.position().filter(|key| key.starts_with(&self.prefix)).map(version_timestamp)
    }

    /// Takes the version under the cursor, if it is visible.
    fn take_version(&mut self, commit: Timestamp) -> StorageResult<bool> {
        let Some(version) = seen(self.fates, commit, self.cursor.value(), self.at)? else {
            return Ok(false);
        };
        self.value.clear();
        self.value.extend_from_slice(version.value.unwrap_or_default());
        let is_deletion = version.value.is_none();
        self.visible = Some(Visible { commit: version.commit, start: version.start, is_deletion });
        Ok(true)
    }

    fn has_own(&self) -> bool {
        self.fates.is_some_and(|fates| fates.has_own())
    }

    /// Starts on the newest version of the current key, and ends on the newest version of the next.
    fn forward(&mut self, newest: Timestamp) -> StorageResult<()> {
        let (mut here, mut is_newest, mut steps) = (Some(newest), true, 0);
        while let Some(commit) = here {
            if self.visible.is_none() {
                let is_visible =
                    (commit <= self.at || self.has_own()) && self.take_version(commit)?;
                // What is hidden or too new may show to later readers.
                is_newest &= is_visible && commit <= self.at;
                if is_visible {
                    steps = 0;
                }
            }
            self.cursor.next();
            steps += 1;
            self.steps += 1;
            here = self.version_here();
            if let Some(commit) = here.filter(|_| steps >= STEPS_MAX) {
                // Past the versions that are too new, or past the rest of the key.
                let to = if self.visible.is_none() { self.at } else { Timestamp::ZERO };
                if commit > to {
                    self.cursor.seek(&self.version_key(to));
                    here = self.version_here();
                }
                steps = 0;
            }
        }
        self.note_key(is_newest);
        Ok(())
    }

    /// Starts on the oldest version of the current key, and ends on the oldest version of the one before.
    fn back(&mut self, oldest: Timestamp) -> StorageResult<()> {
        let (mut here, mut is_newest, mut steps) = (Some(oldest), true, 0);
        let has_own = self.has_own();
        while let Some(commit) = here {
            self.steps += 1;
            if !has_own && (commit > self.at || steps >= STEPS_MAX) {
                if commit <= self.at {
                    self.seek_visible()?;
                }
                is_newest = false;
                self.leave_backwards(steps);
                break;
            }
            is_newest = self.take_version(commit)?;
            self.cursor.prev();
            steps += 1;
            here = self.version_here();
        }
        self.note_key(is_newest);
        Ok(())
    }

    /// Takes the newest visible version of the current key, which has one at or below the scan's timestamp, and stays
    /// on a version of that key.
    fn seek_visible(&mut self) -> StorageResult<()> {
        let top = self.version_key(self.at);
        self.cursor.seek(&top);
        while let Some(commit) = self.version_here() {
            if self.take_version(commit)? {
                return Ok(());
            }
            self.cursor.next();
        }
        self.cursor.seek(&top);
        Ok(())
    }

    fn leave_backwards(&mut self, steps_made: usize) {
        for _ in steps_made..STEPS_MAX {
            if self.version_here().is_none() {
                return;
            }
            self.cursor.prev();
        }
        if self.version_here().is_some() {
            // All versions of the key lie above its bare prefix.
            self.cursor.seek_for_prev(&self.prefix);
        }
    }

    fn version_key(&self, at: Timestamp) -> Vec<u8> {
        [&self.prefix[..], &(!at.0).to_be_bytes()].concat()
    }

    /// Leaves the run that the current key is in, if it is one of those to skip.
    fn leap(&mut self) -> bool {
        let is_in = |run: &&Run| run.start <= self.prefix && self.prefix <= run.end;
        let Some(run) = self.leaps.iter().filter(is_in).max_by_key(|run| run.tombstones) else {
            return false;
        };
        match self.reverse {
            // Below every version of the first key, or above every version of the last.
            true => self.cursor.seek_for_prev(&run.start),
            false => self.cursor.seek(&behind_versions(&run.end)),
        }
        self.steps += 1;
        let run = run.clone();
        self.extend_run(run);
        true
    }

    /// Extends or ends the run of deleted keys. `is_newest`: the current key has no version above the visible one.
    fn note_key(&mut self, is_newest: bool) {
        match self.visible {
            Some(Visible { is_deletion: true, commit, .. }) if is_newest => {
                self.extend_run(Run::new(self.prefix.clone(), commit));
            }
            Some(_) | None => self.end_run(),
        }
    }

    fn extend_run(&mut self, by: Run) {
        match &mut self.run {
            Some(run) => run.join(&by),
            None => self.run = Some(by),
        }
    }

    fn end_run(&mut self) {
        if self.run.is_none() {
            return;
        }
        let tombstones = |run: &Option<Run>| run.as_ref().map(|run| run.tombstones);
        let run = self.run.take();
        if tombstones(&self.longest) < tombstones(&run) {
            self.longest = run;
        }
    }
}

/// Keys mostly differ near their ends, which are compared without a call.
#[inline]
fn is_version_of(stored: &[u8], prefix: &[u8]) -> bool {
    let groups = &stored[..stored.len() - SUFFIX];
    groups.last_chunk::<16>() == prefix.last_chunk::<16>() && groups == prefix
}
