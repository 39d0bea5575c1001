//! Scans at a timestamp: one page over several spans of a range.

use super::Reader;
use crate::context::proposal::Obstacle;
use crate::node_state::NodeState;
use crate::propose::dead_runs::DEAD_KEYS_MIN;
use crate::request::{RangeError, RangeResponse, ScanRequest, check_span};
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use crate::state::intents::refuse;
use core_domain::limits::Limit;
use core_domain::{KvResult, PageBuilder, Span, SpansPage, Timestamp, TxnId};
use storage::SpanReader;
use storage::gc::Run;
use storage::hidden::Fates;

/// Runs of so many deleted keys are reported to garbage collection.
const GARBAGE_KEYS_MIN: u64 = 1000;

/// A [`ScanRequest`] that borrows its spans.
#[derive(Clone, Copy)]
pub struct ScanRef<'a> {
    pub spans: &'a [Span],
    pub at: Timestamp,
    pub reverse: bool,
    pub rows_max: usize,
    pub bytes_max: usize,
    pub pushdown: Option<&'a [u8]>,
}

impl<'a> From<&'a ScanRequest> for ScanRef<'a> {
    fn from(request: &'a ScanRequest) -> Self {
        let ScanRequest { at, reverse, rows_max, bytes_max, .. } = *request;
        let (spans, pushdown) = (&*request.spans, request.pushdown.as_deref());
        Self { spans, at, reverse, rows_max, bytes_max, pushdown }
    }
}

impl From<ScanRef<'_>> for ScanRequest {
    fn from(scan: ScanRef<'_>) -> Self {
        let ScanRef { spans, at, reverse, rows_max, bytes_max, pushdown } = scan;
        let pushdown = pushdown.map(bytes::Bytes::copy_from_slice);
        Self { spans: spans.into(), at, reverse, rows_max, bytes_max, pushdown }
    }
}

/// What a scan had to step over.
#[derive(Default)]
pub(crate) struct Stepped {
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
        if request.spans.is_empty() {
            return Ok(RangeResponse::Page(SpansPage::default()));
        }
        loop {
            let admission = self.admit().await?;
            request.spans.iter().try_for_each(|span| check_span(&admission.descriptor, span))?;
            let page = match self.read_page(&admission, request.into(), own) {
                Ok(page) => page,
                Err(obstacle) => {
                    Box::pin(self.pass(obstacle)).await?;
                    continue;
                }
            };
            if self.still(&admission).await? {
                return Ok(RangeResponse::Page(page));
            }
        }
    }

    /// One attempt of a scan. It must have a span, and all its spans must be in the range.
    pub(super) fn read_page(
        &self,
        admission: &Admission,
        scan: ScanRef<'_>,
        own: Option<TxnId>,
    ) -> Result<SpansPage, Obstacle> {
        let (spans, at) = (scan.spans, scan.at);
        let (mut met, leaps, moment, view) = {
            let mut state = self.gate.state.lock();
            state.check_admission(admission)?;
            state.raise(at);
            if let Some(flight) = spans.iter().find_map(|span| state.flights.under(span, at)) {
                return Err(Obstacle::Flight(flight.clone()));
            }
            let intents = |span| state.intents.writes_in(span, |write| write.min_commit <= at);
            let met: Vec<_> = spans.iter().flat_map(intents).collect();
            let dead = &state.flights.dead;
            let leaps = if own.is_some() { Vec::new() } else { dead.leaps(at, spans) };
            (met, leaps, dead.moment(), state.view(own))
        };
        let reading = view.reading(at);
        let (page, stepped) = fill_page(self.node, scan, &leaps, fates(&reading))?;
        let undecided = match &reading {
            Some(reading) => reading.check(&spans[0].start)?,
            None => None,
        };
        if !met.is_empty() {
            let covered: Vec<Span> = page.covered(spans, scan.reverse).collect();
            met.retain(|intent| covered.iter().any(|span| span.contains(&intent.key)));
            refuse(met)?;
        }
        self.refuse_old(at)?;
        if let Some(flight) = undecided {
            return Err(Obstacle::Flight(flight));
        }
        if !leaps.is_empty() && !self.were_dead(&leaps, moment) {
            return Err(Obstacle::Moved);
        }
        match own {
            Some(own) => self.gate.state.lock().check_not_rolled_back(own)?,
            None => self.note_steps(admission, stepped, moment),
        }
        Ok(page)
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

/// Reads the page from this node's versions. `leaps` are runs of deleted keys to skip.
pub(crate) fn fill_page(
    node: &NodeState,
    scan: ScanRef<'_>,
    leaps: &[Run],
    fates: Option<&dyn Fates>,
) -> KvResult<(SpansPage, Stepped)> {
    let ScanRef { spans, at, reverse, rows_max, bytes_max, pushdown } = scan;
    let mut reader = SpanReader::new(&*node.engine, spans, at, reverse, leaps, fates);
    let decoder = node.pushdown_decoder.get();
    let pushdown = pushdown.zip(decoder).and_then(|(bytes, decode)| decode(bytes));
    let mut page = PageBuilder::new(rows_max, bytes_max, pushdown.as_deref());
    let page = 'full: {
        for span in spans {
            if let Some(last) = reader.visit(span, |key, value| page.push(key, value))? {
                break 'full page.cut(span, reverse, last.as_ref());
            }
            page.finish_span();
        }
        page.finish()
    };
    let (versions, run) = reader.finish();
    Ok((page, Stepped { versions, run }))
}
