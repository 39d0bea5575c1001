//! Reads at a timestamp, under rule 1.

use super::dead_runs::DEAD_KEYS_MIN;
use crate::evaluate::propose::flight::Flight;
use crate::evaluate::state::concluded::Concluded;
use crate::evaluate::state::hidden::{View, fates};
use crate::evaluate::state::intents::refuse;
use crate::evaluate::state::record::WriteIntent;
use crate::evaluate::{
    Admission, ForeignIntent, Place, RangeError, RangeResponse, check_keys, check_span,
};
use core_domain::write_buffer::{covered_span, rest_after};
use core_domain::{Key, ScanPage, Span, Timestamp, TxnId};
use std::sync::Arc;
use storage::EngineReader;
use storage::gc::Run;
use storage::hidden::Fates;
use storage::mvcc::{PointReader, Scan, Version};

/// Runs of so many deleted keys are told to garbage collection.
const GARBAGE_KEYS_MIN: u64 = 1000;

impl Place<'_> {
    pub(in crate::evaluate) async fn get(
        &self,
        keys: &[Key],
        at: Timestamp,
        own: Option<TxnId>,
    ) -> Result<RangeResponse, RangeError> {
        let value = |version: Option<Version>| version.and_then(|version| version.value);
        self.read_keys(keys, at, own, value).await.map(RangeResponse::Values)
    }

    pub(in crate::evaluate) async fn get_version(
        &self,
        key: Key,
        at: Option<Timestamp>,
    ) -> Result<RangeResponse, RangeError> {
        let at = match at {
            Some(at) => at,
            None => {
                // Else a follower would ask the oracle for nothing.
                self.admit().await?;
                self.evaluator.source()?.draw().await?
            }
        };
        let found = |version: Option<Version>| version.map(|found| (found.commit, found.value));
        let mut versions = self.read_keys(std::slice::from_ref(&key), at, None, found).await?;
        let catalog = self.evaluator.source()?.catalog_changed();
        Ok(RangeResponse::Version { at, version: versions.pop().flatten(), catalog })
    }

    /// What `take` makes of the version that each key has at `at`.
    async fn read_keys<T>(
        &self,
        keys: &[Key],
        at: Timestamp,
        own: Option<TxnId>,
        take: impl Fn(Option<Version>) -> T,
    ) -> Result<Vec<T>, RangeError> {
        loop {
            let admission = self.admit().await?;
            check_keys(&admission.descriptor, keys.iter())?;
            let (flight, concluded, mut met, view) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.raise(at);
                let concluded = state.concluded(keys.iter());
                let flight = keys
                    .iter()
                    .filter(|key| !concluded.covers(key))
                    .filter_map(|key| state.flights.on(key))
                    .find(|flight| flight.min_commit <= at)
                    .cloned();
                let written =
                    keys.iter().filter_map(|key| Some((key, state.intents.write_on(key)?)));
                let met = written.filter(|(_, write)| write.min_commit <= at);
                let met: Vec<_> = met.map(|(key, write)| foreign_write(key, write)).collect();
                (flight, concluded, met, state.view(own))
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            concluded.forgive(&mut met);
            refuse(met)?;
            let found = self.read_versions(keys, at, &view, &concluded, &take)?;
            self.refuse_old(at)?;
            let found = match found {
                Ok(found) => found,
                Err(flight) => {
                    self.landed(&flight).await?;
                    continue;
                }
            };
            if self.still(&admission).await? {
                return Ok(found);
            }
        }
    }

    /// The error inside: a decision to wait for.
    fn read_versions<T>(
        &self,
        keys: &[Key],
        at: Timestamp,
        view: &View,
        concluded: &Concluded,
        take: impl Fn(Option<Version>) -> T,
    ) -> Result<Result<Vec<T>, Arc<Flight>>, RangeError> {
        let reading = view.reading(at);
        let mut reader = PointReader::new(self.engine(), keys.len()).with(fates(&reading));
        let mut found = Vec::with_capacity(keys.len());
        for key in keys {
            let version = reader.at(key, at)?;
            found.push(take(concluded.newer(key, at, version.as_ref()).or(version)));
        }
        let met = reading.as_ref().map(|reading| reading.check(&keys[0])).transpose()?.flatten();
        Ok(met.map_or(Ok(found), Err))
    }

    pub(in crate::evaluate) async fn scan(
        &self,
        span: &Span,
        at: Timestamp,
        reverse: bool,
        rows_max: u64,
        bytes_max: u64,
        own: Option<TxnId>,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            check_span(&admission.descriptor, span)?;
            let (flight, mut met, leaps, moment, view) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.raise(at);
                let flight = state.flights.under(span, at).cloned();
                let met = state.intents.writes_in(span, |write| write.min_commit <= at);
                let dead = &state.flights.dead;
                let leaps = if own.is_some() { Vec::new() } else { dead.leaps(at) };
                (flight, met, leaps, dead.moment(), state.view(own))
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            let want = Want { span, at, reverse, rows_max, bytes_max, leaps: &leaps };
            let page = read_page(self.engine(), &want, &view)?;
            if !met.is_empty() {
                // Only where the page is.
                let rest = page.as_ref().ok().and_then(|(page, _)| page.rest.as_ref());
                let covered = covered_span(span, reverse, rest);
                met.retain(|intent| covered.contains(&intent.key));
                refuse(met)?;
            }
            self.refuse_old(at)?;
            let (page, stepped) = match page {
                Ok(page) => page,
                Err(flight) => {
                    self.landed(&flight).await?;
                    continue;
                }
            };
            if !leaps.is_empty() && !self.were_dead(&leaps, moment) {
                continue;
            }
            if own.is_none() {
                self.note_steps(&admission, stepped, moment);
            }
            if self.still(&admission).await? {
                return Ok(RangeResponse::Page(page));
            }
        }
    }

    /// Whether nothing was written to what was leapt over.
    fn were_dead(&self, leaps: &[Run], moment: Option<u64>) -> bool {
        let state = self.gate.state.lock();
        let untouched = |run| moment.is_some_and(|at| state.flights.dead.is_untouched(run, at));
        leaps.iter().all(untouched)
    }

    /// Lets those who come after leap over what this scan had to step over, and garbage collection
    /// know of it.
    fn note_steps(&self, admission: &Admission, stepped: Stepped, moment: Option<u64>) {
        let garbage = self.engine().garbage();
        garbage.count_steps(stepped.versions);
        let Some(run) = stepped.run.filter(|run| run.tombstones >= DEAD_KEYS_MIN) else { return };
        if stepped.versions < DEAD_KEYS_MIN {
            return;
        }
        if run.tombstones >= GARBAGE_KEYS_MIN {
            garbage.note(run.clone());
        }
        let mut state = self.gate.state.lock();
        if !state.serves(admission) {
            return;
        }
        match moment {
            None => state.flights.dead.watch(),
            Some(moment) => state.flights.remember_dead(run, moment),
        }
    }
}

/// What a scan had to pass.
pub(in crate::evaluate) struct Stepped {
    versions: u64,
    /// The longest run of deleted keys.
    run: Option<Run>,
}

/// What a scan asks for.
pub(in crate::evaluate) struct Want<'a> {
    pub span: &'a Span,
    pub at: Timestamp,
    pub reverse: bool,
    pub rows_max: u64,
    pub bytes_max: u64,
    pub leaps: &'a [Run],
}

/// The error inside: a decision to wait for.
fn read_page(
    reader: &dyn EngineReader,
    want: &Want<'_>,
    view: &View,
) -> Result<Result<(ScanPage, Stepped), Arc<Flight>>, RangeError> {
    let reading = view.reading(want.at);
    let page = fill_page(reader, want, fates(&reading))?;
    let start = &want.span.start;
    let met = reading.as_ref().map(|reading| reading.check(start)).transpose()?.flatten();
    Ok(met.map_or(Ok(page), Err))
}

pub(in crate::evaluate) fn fill_page(
    reader: &dyn EngineReader,
    want: &Want<'_>,
    fates: Option<&dyn Fates>,
) -> Result<(ScanPage, Stepped), RangeError> {
    let Want { span, at, reverse, rows_max, bytes_max, leaps } = *want;
    let mut page = ScanPage::default();
    if rows_max == 0 || span.is_empty() {
        page.rest = (!span.is_empty()).then(|| span.clone());
        return Ok((page, Stepped { versions: 0, run: None }));
    }
    let mut scan = Scan::with_leaps(reader, span, at, reverse, leaps.to_vec()).with(fates);
    let mut bytes = 0;
    while let Some((key, version)) = scan.next_row()? {
        let Some(value) = version.value else { continue };
        bytes += (key.len() + value.len()) as u64;
        page.rows.push((key, value));
        if page.rows.len() as u64 >= rows_max || bytes >= bytes_max {
            page.rest = rest_after(span, reverse, page.rows.last().map(|(key, _)| key));
            break;
        }
    }
    let stepped = Stepped { versions: scan.steps(), run: scan.longest_run() };
    Ok((page, stepped))
}

pub(in crate::evaluate) fn foreign_write(key: &Key, intent: &WriteIntent) -> ForeignIntent {
    ForeignIntent {
        key: key.clone(),
        txn: intent.txn,
        primary: intent.primary.clone(),
        min_commit: intent.min_commit,
        is_fence: false,
    }
}
