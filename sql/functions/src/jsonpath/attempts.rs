//! Evaluation for callers that handle errors in the data themselves, as ON ERROR does.
//!
//! The outer `Result` has the errors that always reach the client; the inner one has those in the data.

use super::{Evaluator, Found, Item, Outcome, Query, Stop};
use crate::operators::own;
use datum::Datum;
use expr::Result;
use expr::limits::check_bytes;
use sql_error::SqlError;

impl Query<'_> {
    /// The items of the path as jsonb values. With `keeps_datetimes`, dates and times keep their SQL types.
    pub fn try_items(&self, keeps_datetimes: bool) -> Result<Result<Vec<Datum>>> {
        let (mut evaluator, scope) = Evaluator::new(self);
        let mut found = Found::default();
        if let Err(error) = attempt(evaluator.node(&self.path.root, scope, &mut found))? {
            return Ok(Err(error));
        }
        let (mut values, mut bytes) = (Vec::new(), 0);
        for item in found.items {
            let value = match item {
                Item::Datetime(value, _) if keeps_datetimes => value,
                item => own(item.into_json(self.call.ctx)?),
            };
            let size = value.size_bytes();
            bytes += size;
            check_bytes(bytes)?;
            self.call.ctx.charge(size)?;
            values.push(value);
        }
        Ok(Ok(values))
    }

    /// Whether the path yields any item.
    pub fn try_exists(&self) -> Result<Result<bool>> {
        let (mut evaluator, scope) = Evaluator::new(self);
        attempt(evaluator.exists(&self.path.root, scope))
    }
}

fn attempt<T>(outcome: Outcome<T>) -> Result<Result<T>> {
    match outcome {
        Ok(value) => Ok(Ok(value)),
        Err(Stop::Data(error)) => Ok(Err(error)),
        Err(Stop::Fatal(error)) => Err(error),
        Err(Stop::Satisfied) => Err(SqlError::internal("a jsonpath stopped at its first item")),
    }
}
