//! Runs kernels on a batch.
//!
//! A kernel gets the rows that are *active*: those for which `Expr::eval` would reach its expression. Its results for other rows mean
//! nothing, and it calls no general function for them.

use super::bits::filled;
use super::choose::chosen;
use super::compile::{Domain, Kernel};
use super::value::{Truth, Value};
use super::{floats, texts};
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use datum::{Datum, SqlType};
use expr::{BoolTest, Comparison, EvalContext};
use sql_base::memory::Computed;
use std::sync::Arc;

pub(super) struct Evaluator<'a> {
    pub columns: &'a [ArrayRef],
    pub rows: usize,
    pub eval: &'a EvalContext<'a>,
    pub computed: Computed,
}

impl Evaluator<'_> {
    /// `None` if a kernel gives up, or an expression fails.
    pub fn value(&mut self, kernel: &Kernel, active: &BooleanBuffer) -> Option<Value> {
        let rows = self.rows;
        Some(match kernel {
            Kernel::Column(at) => Value::Array(self.columns[*at].clone()),
            _ if active.count_set_bits() == 0 => Value::Constant(Datum::Null),
            Kernel::Constant(expr, known) => Value::Constant(match known.get() {
                Some(value) => value.clone(),
                None => {
                    expr.eval(&[], self.eval).map(|own| known.get_or_init(|| own).clone()).ok()?
                }
            }),
            Kernel::Rows(expr) => {
                let all = (0..rows).map(|row| active.value(row).then_some(row));
                Value::Array(expr.values(self.columns, all, self.eval, &mut self.computed).ok()?)
            }
            Kernel::Periodic(arg, period, expr) => {
                let times = self.value(arg, active)?.exact(rows)?;
                let (some, places) =
                    period.representatives(&times, &self.eval.types.timezone, active);
                let some = some.into_iter().map(Some);
                let results =
                    expr.values(self.columns, some, self.eval, &mut self.computed).ok()?;
                Value::Array(take(&results, &places, None).ok()?)
            }
            Kernel::Arithmetic(operands, op, ty) => {
                let (a, b) = (self.value(&operands[0], active)?, self.value(&operands[1], active)?);
                match ty {
                    SqlType::Float8 => {
                        let result =
                            floats::combined(&a.floats(rows)?, *op, &b.floats(rows)?, active);
                        Value::Array(Arc::new(result?))
                    }
                    _ => Value::Exact(
                        a.exact(rows)?.combined(*op, b.exact(rows)?, active)?.within(ty)?,
                    ),
                }
            }
            Kernel::Fit(arg, ty) => Value::Exact(self.value(arg, active)?.exact(rows)?.within(ty)?),
            Kernel::ToFloat(arg) => {
                Value::Array(Arc::new(floats::nearest(self.value(arg, active)?.exact(rows)?)?))
            }
            Kernel::Times(arg, factor) => {
                Value::Exact(self.value(arg, active)?.exact(rows)?.times(*factor)?)
            }
            Kernel::Compare(left, op, rights, domain) => {
                Value::Truth(self.compare(left, *op, rights, *domain, active)?)
            }
            Kernel::Like(text, like) => {
                Value::Truth(texts::matching(&self.value(text, active)?, like, active)?)
            }
            Kernel::Length(text) => Value::Exact(texts::lengths(&self.texts(text, active)?)?),
            Kernel::Edit(text, edit) => {
                Value::Array(texts::edited(&self.texts(text, active)?, *edit)?)
            }
            Kernel::Not(arg) => Value::Truth(self.truth(arg, active)?.negated_if(true)),
            Kernel::IsNull(arg) => {
                Value::Truth(Truth::new(&!&self.value(arg, active)?.present(rows), None))
            }
            Kernel::IsBool(arg, test) => {
                let Truth { is_true, is_false } = self.truth(arg, active)?;
                let holds = match test {
                    BoolTest::True => is_true,
                    BoolTest::False => is_false,
                    BoolTest::Unknown => !&(&is_true | &is_false),
                };
                Value::Truth(Truth::new(&holds, None))
            }
            Kernel::Or(terms) => {
                let mut any = Truth::constant(Some(false), rows);
                for term in terms {
                    any = any.or(&self.truth(term, &(active & &!&any.is_true))?);
                }
                Value::Truth(any)
            }
            Kernel::Case(branches, ty) => {
                let (mut open, mut parts) = (active.clone(), Vec::new());
                for [when, then] in branches {
                    let taken = &open & &self.truth(when, &open)?.is_true;
                    open = &open ^ &taken;
                    parts.push((taken.clone(), self.value(then, &taken)?));
                }
                chosen(parts, ty, rows)?
            }
            Kernel::Coalesce(args, ty) => {
                let (mut open, mut parts) = (active.clone(), Vec::new());
                for arg in args {
                    let value = self.value(arg, &open)?;
                    let taken = &open & &value.present(rows);
                    open = &open ^ &taken;
                    parts.push((taken, value));
                }
                chosen(parts, ty, rows)?
            }
        })
    }

    pub fn whole(&mut self, kernel: &Kernel, ty: &SqlType) -> Option<ArrayRef> {
        self.value(kernel, &filled(self.rows, true))?.into_array(ty, self.rows)
    }

    fn truth(&mut self, kernel: &Kernel, active: &BooleanBuffer) -> Option<Truth> {
        self.value(kernel, active)?.truth(self.rows)
    }

    fn texts(&mut self, kernel: &Kernel, active: &BooleanBuffer) -> Option<ArrayRef> {
        match self.value(kernel, active)? {
            Value::Array(array) => Some(array),
            other => other.into_array(&SqlType::Text, self.rows),
        }
    }

    fn compare(
        &mut self,
        left: &Kernel,
        op: Comparison,
        rights: &[Kernel],
        domain: Domain,
        active: &BooleanBuffer,
    ) -> Option<Truth> {
        let (rows, mut left) = (self.rows, self.value(left, active)?);
        if domain == Domain::Exact {
            left = Value::Exact(left.exact(rows)?);
        }
        let mut any = Truth::constant(Some(false), rows);
        for right in rights {
            let open = active & &!&any.is_true;
            let right = self.value(right, &open)?;
            any = any.or(&match domain {
                Domain::Exact => left.exact(rows)?.compared(op, right.exact(rows)?)?,
                Domain::Float => floats::compared(&left.floats(rows)?, op, &right.floats(rows)?),
                _ => texts::compared([&left, &right], op, domain == Domain::Padded, &open)?,
            });
        }
        Some(any)
    }
}
