//! Changes the owners of the boundary at the start of a range (replication's `boundary.rs`).

use super::Maintainer;
use crate::request::{RangeError, RangeResponse};
use core_domain::Generation;
use replication::{Applied, Body, Boundary, BoundaryCommand, Command, OwnerChange};

impl Maintainer<'_> {
    /// `generation` makes sure that the range has no boundary within it that the caller does not know of.
    pub(crate) async fn change_owners(
        &self,
        generation: Generation,
        change: OwnerChange,
    ) -> Result<RangeResponse, RangeError> {
        let admission = self.admit_effects().await?;
        let moved = || RangeError::WrongRange { actual: Some((*self.group.descriptor()).clone()) };
        if admission.descriptor.generation != generation {
            return Err(moved());
        }
        let mut boundary = Boundary::read(self.engine(), &admission.descriptor.span.start)?;
        if !boundary.change_owners(&change) && self.still(&admission).await? {
            return Ok(RangeResponse::Done);
        }
        let body = Body::Boundary(Box::new(BoundaryCommand::ChangeOwners(change)));
        let command = Command { range: self.group.range(), generation, term: admission.term, body };
        match self.group.propose(command).await? {
            Applied::Ok => Ok(RangeResponse::Done),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => Err(moved()),
        }
    }
}
