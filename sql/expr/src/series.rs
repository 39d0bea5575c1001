//! `generate_series` over integers as an iterator, so that an executor can stream it.

use crate::error::Result;
use datum::{Datum, SqlType};
use sql_error::SqlError;

/// The numbers of an integer `generate_series`, one at a time.
#[derive(Clone, Debug)]
pub struct Integers {
    next: Option<i64>,
    stop: i64,
    step: i64,
    ty: SqlType,
}

impl Integers {
    /// `args` as the function has them, none NULL; `ty`: its result type.
    ///
    /// # Errors
    /// 22023 if the step is zero.
    pub fn new(args: &[Datum], ty: &SqlType) -> Result<Self> {
        let step = match args.get(2) {
            Some(step) => step.as_i64(),
            None => Some(1),
        };
        let (Some(start), Some(stop), Some(step)) = (args[0].as_i64(), args[1].as_i64(), step)
        else {
            return Err(crate::wrong_arguments(args));
        };
        if step == 0 {
            return Err(zero_step());
        }
        Ok(Self { next: Some(start), stop, step, ty: ty.clone() })
    }
}

impl Iterator for Integers {
    type Item = Result<Datum>;

    fn next(&mut self) -> Option<Self::Item> {
        let at = self.next?;
        if if self.step > 0 { at > self.stop } else { at < self.stop } {
            self.next = None;
            return None;
        }
        self.next = at.checked_add(self.step);
        Some(crate::cast::integer(at, &self.ty))
    }
}

pub fn zero_step() -> SqlError {
    SqlError::invalid_parameter("step size cannot equal zero")
}
