//! The fields of anonymous records that a column holds: `(jsonb_each(j)).key`, or `(r).x` of a subquery's `r`.
//!
//! The type `record` does not name its fields, and a column reference carries only a type. So the binder wraps the
//! reference in a call that returns its argument and knows the fields.

use super::Source;
use crate::scope::Placeholder;
use crate::state::Binder;
use datum::{RecordShape, SqlType};
use expr::Expr;
use plan::{Rel, RelNode};
use std::sync::Arc;
use syntax::Result;

/// Names the fields of `call`, if it stands for a set-returning function with several columns.
pub(crate) fn with_fields_of_set(binder: &mut Binder<'_>, call: Expr) -> Result<Expr> {
    let Expr::Column { index, ty } = &call else { return Ok(call) };
    let Some(Placeholder::Set(number)) = Placeholder::of(*index) else { return Ok(call) };
    let columns = &binder.level().sets[number].function.columns;
    if ty.ty != SqlType::Record || columns.len() < 2 {
        return Ok(call);
    }
    let shape = RecordShape {
        names: Some(columns.iter().map(|(name, _)| name.clone()).collect()),
        types: columns.iter().map(|(_, ty)| ty.ty.clone()).collect(),
    };
    binder.resolver.with_shape(call, Arc::new(shape))
}

/// Names the fields of the records that a subquery in FROM returns.
pub(super) fn name_record_fields(binder: &Binder<'_>, source: &mut Source) -> Result<()> {
    for (position, column) in source.scope.columns.iter_mut().enumerate() {
        if *column.expr.sql_type() == SqlType::Record
            && let Some(shape) = shape_of(binder, &source.rel, position)
        {
            column.expr = binder.resolver.with_shape(column.expr.clone(), shape.clone())?;
        }
    }
    Ok(())
}

/// The fields of the records in a column of `rel`, if they are known.
pub(crate) fn shape_of<'a>(
    binder: &'a Binder<'_>,
    mut rel: &'a Rel,
    mut position: usize,
) -> Option<&'a Arc<RecordShape>> {
    loop {
        rel = match &rel.node {
            RelNode::Project { input, exprs } => match exprs.get(position)? {
                Expr::Column { index, .. } => {
                    position = *index;
                    input
                }
                computed => return computed.shape(),
            },
            RelNode::CteRef { id, .. } => {
                return binder
                    .ctes
                    .iter()
                    .find(|own| own.id == *id)?
                    .shapes
                    .get(position)?
                    .as_ref();
            }
            RelNode::Barrier { input, .. }
            | RelNode::Filter { input, .. }
            | RelNode::Sort { input, .. }
            | RelNode::Limit { input, .. }
            | RelNode::Distinct { input }
            | RelNode::DistinctOn { input, .. } => input,
            _ => return None,
        };
    }
}
