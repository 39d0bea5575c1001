//! Scans at a timestamp: one page over several spans of a range.

use super::Reader;
use crate::propose::dead_runs::DEAD_KEYS_MIN;
use crate::request::{RangeError, RangeResponse, ScanRequest, check_span};
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use crate::state::intents::refuse;
use core_domain::limits::Limit;
use core_domain::{PageBuilder, Span, SpansPage, TxnId};
use storage::SpanReader;
use storage::gc::Run;
use storage::hidden::Fates;

/// Runs of so many deleted keys are reported to garbage collection.
const GARBAGE_KEYS_MIN: u64 = 1000;

/// What a scan had to step over.
#[derive(Default)]
pub(super) struct Stepped {
    versions: u64,
    /// The longest run of deleted keys.
    run: Option<Run>,
}

impl Reader<'_> {
    /// At the leader, under rule 1. `own`: the transaction whose hidden versions are visible.
    pub(crate) async fn scan(
        &self,
        request: &ScanRequest,
        own: Option<TxnId>,
    ) -> Result<RangeResponse, RangeError> {
        let (spans, at) = (&*request.spans, request.at);
        let Some(first) = spans.first() else {
            return Ok(RangeResponse::Page(SpansPage::default()));
        };
        loop {
            let admission = self.admit().await?;
            spans.iter().try_for_each(|span| check_span(&admission.descriptor, span))?;
            let (flight, mut met, leaps, moment, view) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.raise(at);
                let flight = spans.iter().find_map(|span| state.flights.under(span, at)).cloned();
                let intents = |span| state.intents.writes_in(span, |write| write.min_commit <= at);
                let met: Vec<_> = spans.iter().flat_map(intents).collect();
                let dead = &state.flights.dead;
                let leaps = if own.is_some() { Vec::new() } else { dead.leaps(at, spans) };
                (flight, met, leaps, dead.moment(), state.view(own))
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            let (page, stepped, undecided) = {
                let reading = view.reading(at);
                let (page, stepped) = self.fill_page(request, &leaps, fates(&reading))?;
                let undecided = reading.as_ref().map(|reading| reading.check(&first.start));
                (page, stepped, undecided.transpose()?.flatten())
            };
            if !met.is_empty() {
                let covered: Vec<Span> = page.covered(spans, request.reverse).collect();
                met.retain(|intent| covered.iter().any(|span| span.contains(&intent.key)));
                refuse(met)?;
            }
            self.refuse_old(at)?;
            if let Some(flight) = undecided {
                self.landed(&flight).await?;
                continue;
            }
            if !leaps.is_empty() && !self.were_dead(&leaps, moment) {
                continue;
            }
            match own {
                Some(own) => self.gate.state.lock().check_not_rolled_back(own)?,
                None => self.note_steps(&admission, stepped, moment),
            }
            if self.still(&admission).await? {
                return Ok(RangeResponse::Page(page));
            }
        }
    }

    /// Reads the page from this replica's versions. `leaps` are runs of deleted keys to skip.
    pub(super) fn fill_page(
        &self,
        request: &ScanRequest,
        leaps: &[Run],
        fates: Option<&dyn Fates>,
    ) -> Result<(SpansPage, Stepped), RangeError> {
        let ScanRequest { spans, at, reverse, rows_max, bytes_max, pushdown } = request;
        let mut reader = SpanReader::new(self.engine(), spans, *at, *reverse, leaps, fates);
        let decoder = self.node.pushdown_decoder.get();
        let pushdown = pushdown.as_ref().zip(decoder).and_then(|(bytes, decode)| decode(bytes));
        let mut page = PageBuilder::new(*rows_max, *bytes_max, pushdown.as_deref());
        let page = 'full: {
            for span in spans.iter() {
                if let Some(last) = reader.visit(span, |key, value| page.push(key, value))? {
                    break 'full page.cut(span, *reverse, last.as_ref());
                }
                page.finish_span();
            }
            page.finish()
        };
        let (versions, run) = reader.finish();
        Ok((page, Stepped { versions, run }))
    }

    /// Whether nothing was written to the runs that were skipped.
    fn were_dead(&self, leaps: &[Run], moment: Option<u64>) -> bool {
        let state = self.gate.state.lock();
        let untouched = |run| moment.is_some_and(|at| state.flights.dead.is_untouched(run, at));
        leaps.iter().all(untouched)
    }

    /// Lets later scans skip the deleted keys that this one stepped over, and reports them to garbage collection.
    fn note_steps(&self, admission: &Admission, stepped: Stepped, moment: Option<u64>) {
        let garbage = self.engine().garbage();
        garbage.count_steps(stepped.versions);
        let keys_min = Limit::DeadKeys.of(DEAD_KEYS_MIN as usize) as u64;
        let Some(run) = stepped.run.filter(|run| run.tombstones >= keys_min) else { return };
        if stepped.versions < keys_min {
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
