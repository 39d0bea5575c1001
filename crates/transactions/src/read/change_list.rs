//! Lists the keys that may have changed between two timestamps, from the node's change index.
//!
//! It is a read at the later timestamp, so every commit up to that one has been written on this node, and is in its index.

use super::Reader;
use crate::request::{ChangesRequest, RangeError, RangeResponse};
use crate::state::hidden::View;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{ChangeList, RangeVersion};
use replication::RangeDescriptor;

/// A longer list covers only a start of the span.
const SPANS_MAX: usize = 16 << 10;

impl Reader<'_> {
    /// At the leader, under rule 1.
    pub(crate) async fn changes(
        &self,
        request: &ChangesRequest,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let (admission, view) = self.await_commits(&request.span, request.at).await?;
            let response =
                self.list_changes(request, &admission.descriptor, admission.term, &view)?;
            if self.still(&admission).await? {
                return Ok(response);
            }
        }
    }

    /// `view` must know the large transactions that have committed up to the request's timestamp.
    pub(super) fn list_changes(
        &self,
        ChangesRequest { span, after, at }: &ChangesRequest,
        descriptor: &RangeDescriptor,
        term: u64,
        view: &View,
    ) -> Result<RangeResponse, RangeError> {
        let RangeDescriptor { range, generation, .. } = *descriptor;
        let origin = RangeVersion { range, generation, term };
        let mut list = ChangeList { covered: span.clone(), origin, spans: Some(Vec::new()) };
        if after < at {
            let stored_above = match is_planted(PlantedBug::ChangesIgnoreLargeCommits) {
                true => *after,
                false => view.stored_above(*after),
            };
            let changed =
                self.engine().change_index().and_then(|index| index.changed(stored_above, *at));
            // A replica that began with a snapshot has never had the tombstones below the threshold.
            match changed.filter(|_| self.refuse_old(*after).is_ok()) {
                Some(changed) => {
                    let (spans, covered) = changed.within(span, SPANS_MAX)?;
                    (list.spans, list.covered) = (Some(spans), covered);
                }
                None => list.spans = None,
            }
        }
        self.refuse_old(*at)?;
        Ok(RangeResponse::Changes(Box::new(list)))
    }
}
