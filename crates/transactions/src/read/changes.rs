//! Whether keys have changed since a timestamp: for validation (rule 5), and for reads at a recent snapshot (rule 24).

use super::Reader;
use crate::request::{RangeError, RangeRequest, RangeResponse};
use crate::state::gate::GateState;
use crate::state::hidden::{View, fates};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, ReadSpan, Span, Timestamp, TxnId};
use storage::EngineReader;
use storage::hidden::Fates;
use storage::mvcc::{PointReader, Scan};

impl Reader<'_> {
    /// Answers `read`, unless a later timestamp might give another answer. A commit in flight counts, although it is not
    /// acknowledged yet: one of its locks may have expired since its evaluation, and the reader may be the next holder.
    pub(crate) async fn read_if_newest(
        &self,
        read: &RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            let (response, reads) = self.read_and_cover(read).await?;
            let view = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                // These first: what is applied or resolved in between is then found as a version.
                let is_pending = |read: &ReadSpan| {
                    state.flights.writes_above(&read.span, read.since)
                        || has_newer_intent(&state, read)
                };
                (!reads.iter().any(is_pending)).then(|| state.view(None))
            };
            let is_newest = match view {
                _ if is_planted(PlantedBug::RecentSnapshotsAreTrusted) => true,
                Some(view) => !self.has_newer_version(&reads, &view)?,
                None => false,
            };
            if self.still(&admission).await? {
                return Ok(if is_newest { response } else { RangeResponse::Newer });
            }
        }
    }

    /// The answer to `read`, and the keys on which it depends.
    async fn read_and_cover(
        &self,
        read: &RangeRequest,
    ) -> Result<(RangeResponse, Vec<ReadSpan>), RangeError> {
        let (response, since) = match read {
            RangeRequest::Get { keys, at } => (self.get(keys, *at, None).await?, *at),
            RangeRequest::Scan(scan) => (self.scan(scan, None).await?, scan.at),
            other => return Err(KvError::Internal(format!("a {} is no read", other.name())).into()),
        };
        let spans: Vec<Span> = match (read, &response) {
            (RangeRequest::Scan(scan), RangeResponse::Page(page)) => {
                page.covered(&scan.spans, scan.reverse).collect()
            }
            (RangeRequest::Get { keys, .. }, _) => keys.iter().cloned().map(Span::point).collect(),
            _ => return Err(KvError::Internal("a scan has returned no page".into()).into()),
        };
        Ok((response, spans.into_iter().map(|span| ReadSpan { span, since }).collect()))
    }

    fn has_newer_version(&self, reads: &[ReadSpan], view: &View) -> Result<bool, RangeError> {
        // Not as a writer, which would also meet open transactions, and might then overlook a prepared one.
        let reading = view.reading(Timestamp::MAX.prev());
        for read in reads {
            let (engine, no_txn) = (self.engine(), TxnId::default());
            let changed = find_change(engine, read, Timestamp::MAX, no_txn, fates(&reading))?;
            // A large transaction that is committing.
            let is_undecided = reading
                .as_ref()
                .is_some_and(|reading| !matches!(reading.check(&read.span.start), Ok(None)));
            if changed.is_some() || is_undecided {
                return Ok(true);
            }
            self.refuse_old(read.since)?;
        }
        Ok(false)
    }
}

/// An intent whose resolution is under way has its commit timestamp. Any other may commit later.
fn has_newer_intent(state: &GateState, read: &ReadSpan) -> bool {
    let intents = state.intents.writes_in(&read.span, |_| true);
    let concluded = state.concluded(intents.iter().map(|intent| &intent.key));
    intents.iter().any(|intent| concluded.newer(&intent.key, read.since, None).is_none())
}

/// A key of `read` with a version above its timestamp and up to `at`, and its writer. Those of `txn` do not count.
pub(crate) fn find_change(
    reader: &dyn EngineReader,
    read: &ReadSpan,
    at: Timestamp,
    txn: TxnId,
    fates: Option<&dyn Fates>,
) -> Result<Option<(Key, TxnId)>, RangeError> {
    let ReadSpan { span, since } = read;
    if span.end == span.start.next() {
        let newest = PointReader::new(reader, 1).with(fates).at(&span.start, at)?;
        let changed = newest.filter(|version| version.commit > *since && version.start != txn);
        return Ok(changed.map(|version| (span.start.clone(), version.start)));
    }
    let mut scan = Scan::new(reader, span, at, false).with(fates);
    while let Some((key, version)) = scan.next_change(*since)? {
        if version.start != txn {
            return Ok(Some((key, version.start)));
        }
    }
    Ok(None)
}
