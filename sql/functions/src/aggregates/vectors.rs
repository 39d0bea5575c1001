//! `sum` and `avg` of dense vectors.

use super::{first, foreign_state};
use crate::extensions::vectors::combine;
use datum::{Datum, SqlType, Vector, VectorType};
use expr::registry::Registry;
use expr::{Accumulator, EvalContext, EvalResult, Result};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    for signature in ["sum(vector) vector", "sum(halfvec) halfvec"] {
        r.aggregate(signature, |_| Box::new(Sum(Datum::Null)));
    }
    r.aggregate("avg(vector) vector", |_| Box::new(Average::new(VectorType::Single)));
    r.aggregate("avg(halfvec) halfvec", |_| Box::new(Average::new(VectorType::Half)));
}

/// It rounds after each row, as `+` does.
struct Sum(Datum);

impl Sum {
    fn add(&mut self, value: &Datum) -> Result<()> {
        match (&self.0, value) {
            (Datum::Vector(sum), Datum::Vector(value)) => {
                self.0 = combine(sum, value, |a, b| a + b)?.into()
            }
            (Datum::Null, _) => self.0 = value.clone(),
            _ => {}
        }
        Ok(())
    }
}

impl Accumulator for Sum {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        self.add(first(args))
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.0]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.add(first(&state))
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        Ok(self.0.clone())
    }

    fn size_bytes(&self) -> usize {
        self.0.size_bytes()
    }
}

struct Average {
    ty: VectorType,
    count: i64,
    sums: Vec<f64>,
}

impl Average {
    fn new(ty: VectorType) -> Self {
        Self { ty, count: 0, sums: Vec::new() }
    }

    fn add(&mut self, count: i64, sums: impl ExactSizeIterator<Item = f64>) -> Result<()> {
        if self.count == 0 {
            self.sums = sums.collect();
        } else if count > 0 && sums.len() != self.sums.len() {
            return Err(SqlError::new(
                sqlstate::DATA_EXCEPTION,
                format!("expected {} dimensions, not {}", self.sums.len(), sums.len()),
            ));
        } else {
            self.sums.iter_mut().zip(sums).for_each(|(sum, more)| *sum += more);
        }
        self.count += count;
        Ok(())
    }
}

impl Accumulator for Average {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        let Datum::Vector(vector) = first(args) else { return Ok(()) };
        self.add(1, vector.values().iter().copied().map(f64::from))
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![
            Datum::Int8(self.count),
            Datum::array(SqlType::Float8, self.sums.into_iter().map(Datum::Float8).collect()),
        ]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        let [Datum::Int8(count), Datum::Array(sums)] = state.as_slice() else {
            return Err(foreign_state());
        };
        let sums: Option<Vec<f64>> = sums.items.iter().map(Datum::as_f64).collect();
        self.add(*count, sums.ok_or_else(foreign_state)?.into_iter())
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        if self.count == 0 {
            return Ok(Datum::Null);
        }
        Ok(Vector::new(
            self.ty,
            self.sums.iter().map(|sum| (sum / self.count as f64) as f32).collect(),
        )?
        .into())
    }

    fn size_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(self.sums.as_slice())
    }
}
