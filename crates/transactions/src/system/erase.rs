//! Dropping all versions of a span at once.

use super::Maintainer;
use crate::request::{RangeError, RangeResponse, check_span};
use core_domain::{Span, Timestamp};
use replication::{Applied, Body, Command};

impl Maintainer<'_> {
    /// Whoever asks knows that nobody reads the span at or above `threshold`, or writes it (a dropped index or
    /// table, whose number is never used again): neither latches nor `max_ts` are looked at.
    pub(crate) async fn erase(
        &self,
        span: Span,
        threshold: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        let admission = self.admit_effects().await?;
        check_span(&admission.descriptor, &span)?;
        let command = Command {
            range: self.group.range(),
            generation: admission.descriptor.generation,
            term: admission.term,
            body: Body::Erase { span, threshold },
        };
        match self.group.propose(command).await? {
            Applied::Ok => Ok(RangeResponse::Done),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                let actual = Some((*self.group.descriptor()).clone());
                Err(RangeError::WrongRange { actual })
            }
        }
    }
}
