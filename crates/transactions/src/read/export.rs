//! Exports of committed versions, for backups. An export is a read at its upper timestamp, under rule 1.

use super::Reader;
use crate::request::{RangeError, RangeResponse, check_span};
use crate::state::gate::Admission;
use crate::state::hidden::{View, fates};
use crate::state::intents::refuse;
use core_domain::blocking::spawn_blocking;
use core_domain::history::Export;
use core_domain::{KvError, Span, Timestamp};

impl Reader<'_> {
    /// Waits until `span` has the versions of all commits up to `at`, and makes later ones commit above it.
    ///
    /// # Errors
    /// `Intents` if some are in the way.
    pub(super) async fn await_commits(
        &self,
        span: &Span,
        at: Timestamp,
    ) -> Result<(Admission, View), RangeError> {
        loop {
            let admission = self.admit().await?;
            check_span(&admission.descriptor, span)?;
            let (flight, met, view) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.raise(at);
                let met = state.intents.writes_in(span, |write| write.min_commit <= at);
                (state.flights.under(span, at).cloned(), met, state.view(None))
            };
            match flight {
                Some(flight) => self.landed(&flight).await?,
                None => return refuse(met).map(|()| (admission, view)),
            };
        }
    }

    pub(crate) async fn export(&self, export: Export) -> Result<RangeResponse, RangeError> {
        let (span, at) = (&export.span, export.upto);
        loop {
            let (admission, view) = self.await_commits(span, at).await?;
            let (engine, export) = (self.node.engine.clone(), export.clone());
            let oldest = export.after.unwrap_or(at);
            let read = spawn_blocking(move || {
                let index = engine.change_index().zip(export.after);
                let changed =
                    index.and_then(|(index, after)| index.changed(view.stored_above(after), at));
                let reading = view.reading(at);
                let (page, steps) = storage::export(&*engine, &export, fates(&reading), changed)?;
                engine.garbage().count_steps(steps);
                let undecided =
                    reading.map(|reading| reading.check(&export.span.start)).transpose()?;
                Ok::<_, RangeError>((page, undecided.flatten()))
            });
            let (page, undecided) =
                read.await.map_err(|error| KvError::Internal(error.to_string()))??;
            self.refuse_old(oldest)?;
            if let Some(flight) = undecided {
                self.landed(&flight).await?;
            } else if self.still(&admission).await? {
                return Ok(RangeResponse::Exported(page));
            }
        }
    }
}
