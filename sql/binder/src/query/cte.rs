//! WITH. A CTE is bound once; references are `CteRef`s, counted. One that is read once and need not be
//! kept is put in place of its reference afterwards.
//!
//! Each CTE that writes is a part of the statement that runs by itself, before the body, and gets copies of the queries
//! that it reads. A volatile or locking query must not run twice: if several parts read it, it becomes a part too.

use super::cte_order::{binding_order, misplaced_reference};
use super::cte_traversal::{begin_traversal, bind_traversal, continue_traversal};
use super::scalar::collation::check_recursive_collation;
use super::scalar::equality::expect_deterministic;
use super::write::insert::bind_insert;
use super::write::merge::bind_merge;
use super::write::update::{bind_delete, bind_update, keep_partners_if_volatile};
use super::{bind_query, coerce_outputs, limited, set_operand};
use crate::query::from::record_fields::shape_of;
use crate::simplify::simplify;
use crate::state::{Binder, CteBinding};
use expr::Volatility;
use plan::optimize::Plans;
use plan::{
    ApplyKind, ConflictAction, Cte, CteId, DeleteOp, Field, OnConflict, ProjectItem, QueryPlan,
    Rel, RelNode, Returning, Sample, SetCall, TableFunctionSource, UpdateOp, WithPart, WriteOp,
};
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{CteBody, CteDef, Ident, Query, SetExpr, With};
use syntax::options::SetOperator;

/// A WITH clause whose body is still to be bound.
pub(crate) struct OpenWith {
    first: usize,
    /// Where its parts begin in `Binder::writes`.
    first_part: usize,
    ctes: Vec<OpenCte>,
}

struct OpenCte {
    cte: Cte,
    /// As the text has it.
    materialized: Option<bool>,
    /// The length of `Binder::writes` when it was defined.
    position: usize,
    /// It is known to become a part of its own.
    runs_first: bool,
}

pub(super) fn open_with(binder: &mut Binder<'_>, with: &With) -> Result<OpenWith> {
    let mut open =
        OpenWith { first: binder.ctes.len(), first_part: binder.writes.len(), ctes: Vec::new() };
    for (i, cte) in with.ctes.iter().enumerate() {
        if with.ctes[..i].iter().any(|other| other.name.name == cte.name.name) {
            let message = format!("WITH query name \"{}\" specified more than once", cte.name.name);
            return Err(binder.error("42712", message, cte.name.pos));
        }
    }
    for (at, is_recursive) in binding_order(with)? {
        define(binder, &with.ctes[at], is_recursive, &mut open)?;
    }
    Ok(open)
}

fn define(
    binder: &mut Binder<'_>,
    def: &CteDef,
    is_recursive: bool,
    open: &mut OpenWith,
) -> Result<()> {
    if !is_recursive && (def.search.is_some() || def.cycle.is_some()) {
        return Err(binder.error("42601", "WITH query is not recursive", def.name.pos));
    }
    let query = match &def.body {
        CteBody::Query(query) => query,
        _ if is_recursive => {
            let name = &def.name.name;
            let message =
                format!("recursive query \"{name}\" must not contain data-modifying statements");
            return Err(binder.error("42P19", message, def.name.pos));
        }
        CteBody::Insert(_) | CteBody::Update(_) | CteBody::Delete(_) | CteBody::Merge(_) => {
            return define_write(binder, def, open);
        }
    };
    let id = binder.fresh_cte();
    let mut rel =
        if is_recursive { bind_recursive(binder, def, query)? } else { bind_query(binder, query)? };
    keep_conditions_out(&mut rel);
    rename(binder, &mut rel.fields, &def.columns, &def.name)?;
    for field in &mut rel.fields {
        field.qualifier = None;
    }
    let name = def.name.name.clone();
    let fields = Some(rel.fields.clone());
    let shapes = (0..rel.width()).map(|at| shape_of(binder, &rel, at).cloned()).collect();
    binder.ctes.push(CteBinding { shapes, ..CteBinding::new(name.clone(), id, fields) });
    let materialized = if is_recursive { Some(true) } else { def.materialized };
    let cte = Cte { id, name, rel, materialized: true, is_read_in_part: false };
    open.ctes.push(OpenCte { cte, materialized, position: binder.writes.len(), runs_first: false });
    Ok(())
}

fn define_write(binder: &mut Binder<'_>, def: &CteDef, open: &mut OpenWith) -> Result<()> {
    if !binder.levels.is_empty() {
        let message = "WITH clause containing a data-modifying statement must be at the top level";
        return Err(binder.error("0A000", message, def.name.pos));
    }
    let mut write = match &def.body {
        CteBody::Insert(insert) => bind_insert(binder, insert)?,
        CteBody::Update(update) => bind_update(binder, update)?,
        CteBody::Delete(delete) => bind_delete(binder, delete)?,
        CteBody::Merge(merge) => bind_merge(binder, merge)?,
        CteBody::Query(_) => return Ok(()),
    };
    let on_conflict = match &mut write.op {
        WriteOp::Insert(insert) => insert.on_conflict.as_mut(),
        WriteOp::Update(_) | WriteOp::Delete(_) | WriteOp::Merge(_) => None,
    };
    copy_into_clauses(binder, open, write.returning.as_mut(), on_conflict)?;
    let id = binder.fresh_cte();
    let mut fields = match &write.returning {
        Some(returning) => returning.fields.clone(),
        None => Vec::new(),
    };
    rename(binder, &mut fields, &def.columns, &def.name)?;
    let has_rows = write.returning.is_some();
    binder.writes.push((id, WithPart::Write(Box::new(write))));
    let name = def.name.name.clone();
    binder.ctes.push(CteBinding { has_rows, ..CteBinding::new(name, id, Some(fields)) });
    Ok(())
}

/// The subqueries of RETURNING and ON CONFLICT run by themselves, so they get copies of the queries that they read.
/// They run for each row, so a query that must run once becomes a part of its own.
pub(super) fn copy_into_clauses(
    binder: &Binder<'_>,
    open: &mut OpenWith,
    returning: Option<&mut Returning>,
    on_conflict: Option<&mut OnConflict>,
) -> Result<()> {
    let of_conflict = on_conflict.and_then(|clause| match &mut clause.action {
        ConflictAction::Update { subqueries, .. } => subqueries.as_mut(),
        ConflictAction::Nothing => None,
    });
    for subqueries in
        returning.and_then(|own| own.subqueries.as_mut()).into_iter().chain(of_conflict)
    {
        let rel =
            &mut Arc::get_mut(subqueries).expect("a plan is not shared while it is bound").rel;
        for OpenCte { cte, runs_first, .. } in open.ctes.iter_mut().rev() {
            if count(rel, cte.id) > 0 && must_run_once(&mut cte.rel) {
                *runs_first = true;
            } else {
                inline_cte(binder, rel, cte, true)?;
            }
        }
    }
    Ok(())
}

fn rename(binder: &Binder<'_>, fields: &mut [Field], names: &[Ident], cte: &Ident) -> Result<()> {
    if names.len() > fields.len() {
        let message = format!(
            "WITH query \"{}\" has {} columns available but {} columns specified",
            cte.name,
            fields.len(),
            names.len()
        );
        return Err(binder.error("42P10", message, cte.pos));
    }
    for (field, name) in fields.iter_mut().zip(names) {
        field.name.clone_from(&name.name);
    }
    Ok(())
}

/// `base UNION [ALL] step`, where step reads the CTE itself.
fn bind_recursive(binder: &mut Binder<'_>, def: &CteDef, query: &Query) -> Result<Rel> {
    let pos = def.name.pos;
    let name = def.name.name.clone();
    let SetExpr::SetOp { op: SetOperator::Union, all, left, right, .. } = &query.body else {
        let message = format!(
            "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
        );
        return Err(binder.error("42P19", message, pos));
    };
    if !query.order.is_empty() {
        return Err(SqlError::unsupported("ORDER BY in a recursive query").at(binder.at(pos)));
    }
    if !query.locking.is_empty() {
        return Err(
            SqlError::unsupported("FOR UPDATE/SHARE in a recursive query").at(binder.at(pos))
        );
    }
    // Earlier releases accepted it, and their views must still open.
    if !binder.in_stored_text()
        && let Some(place) = misplaced_reference(right, &name)
    {
        let message = format!("recursive reference to query \"{name}\" must not appear {place}");
        return Err(binder.error("42P19", message, pos));
    }
    let inner_with = query.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let id = binder.fresh_cte();
    let at = binder.ctes.len();
    binder.ctes.push(CteBinding::new(name.clone(), id, None));
    let mut base = set_operand(binder, left, false)?;
    let mut fields = base.fields.clone();
    rename(binder, &mut fields, &def.columns, &def.name)?;
    for field in &mut fields {
        field.origin = None;
    }
    let traversal = bind_traversal(binder, def, &fields)?;
    if let Some(traversal) = &traversal {
        base = begin_traversal(binder, traversal, base)?;
        binder.ctes[at].unexpanded = base.width() - fields.len();
        fields.extend_from_slice(&base.fields[fields.len()..]);
    }
    binder.ctes[at].fields = Some(fields.clone());
    let mut step = match &traversal {
        Some(traversal) => set_operand(binder, &traversal.reading_added(right)?, true)?,
        None => set_operand(binder, right, true)?,
    };
    binder.ctes.remove(at);
    if step.width() != base.width() {
        let message = "each UNION query must have the same number of columns";
        return Err(binder.error("42601", message, pos));
    }
    let types: Vec<_> = fields.iter().map(|f| f.ty.clone()).collect();
    for (i, (field, ty)) in step.fields.iter().zip(&types).enumerate() {
        let unknown = field.ty.ty == datum::SqlType::Unknown;
        let fits = binder.resolver.common_type_of("UNION", &[ty.clone(), field.ty.clone()])?;
        if !unknown && fits.ty != ty.ty {
            let message = format!(
                "recursive query \"{name}\" column {} has type {} in non-recursive term but type {} overall",
                i + 1,
                ty.name(),
                fits.name()
            );
            let error = binder.error("42804", message, pos);
            return Err(
                error.with_hint("Cast the output of the non-recursive term to the correct type.")
            );
        }
    }
    coerce_outputs(binder, &mut step, &types, "UNION")?;
    for (at, (base, step)) in fields.iter().zip(&step.fields).enumerate() {
        check_recursive_collation(binder, &name, at, base, step)?;
    }
    if !*all || def.cycle.is_some() {
        expect_deterministic(binder, &fields, "a recursive UNION without ALL, or with CYCLE")?;
    }
    if let Some(traversal) = &traversal {
        step = continue_traversal(binder, traversal, step)?;
    }
    let node =
        RelNode::RecursiveUnion { id, name, all: *all, base: Box::new(base), step: Box::new(step) };
    let mut rel = Rel::new(node, fields);
    if let Some(traversal) = &traversal {
        rel = traversal.without_depth(rel);
    }
    if query.limit.is_some() || query.offset.is_some() {
        rel = limited(binder, rel, query, None)?;
    }
    match inner_with {
        Some(open) => close_with(binder, open, rel),
        None => Ok(rel),
    }
}

/// Puts the CTEs around the body, or into it.
pub(super) fn close_with(binder: &mut Binder<'_>, open: OpenWith, mut body: Rel) -> Result<Rel> {
    binder.ctes.truncate(open.first);
    let mut parts = binder.writes.split_off(open.first_part);
    let mut kept: Vec<Cte> = Vec::new();
    // Last first: a CTE that is dropped or moved takes its references along.
    for OpenCte { mut cte, materialized, position, runs_first } in open.ctes.into_iter().rev() {
        let mut references = count(&mut body, cte.id);
        for later in &mut kept {
            references += count(&mut later.rel, cte.id);
        }
        let position = position - open.first_part;
        let later = &mut parts[position..];
        if runs_first || !give_to_parts(binder, &mut cte, later, references > 0)? {
            let is_read_in_part = !cte.rel.locks_rows()
                && may_stop_reading(&mut body, cte.id, false)
                && kept
                    .iter_mut()
                    .all(|own| may_stop_reading(&mut own.rel, cte.id, own.is_read_in_part))
                && later.iter_mut().all(|(_, part)| match part {
                    WithPart::Write(write) => {
                        write.op.rel_mut().is_none_or(|rel| may_stop_reading(rel, cte.id, false))
                    }
                    WithPart::Query { query, is_read_in_part } => {
                        may_stop_reading(&mut query.rel, cte.id, *is_read_in_part)
                    }
                });
            let rel = simplify(cte.rel, binder.resolver.ctx)?;
            let query = Box::new(QueryPlan { rel, plans: Plans::default(), locks_rows: false });
            parts.insert(position, (cte.id, WithPart::Query { query, is_read_in_part }));
            continue;
        }
        if references == 0 {
            continue;
        }
        let inline = match materialized {
            Some(true) => false,
            Some(false) => true,
            None => references == 1,
        } && !is_volatile(&mut cte.rel);
        if inline {
            inline_cte(binder, &mut body, &mut cte, false)?;
            for later in &mut kept {
                inline_cte(binder, &mut later.rel, &mut cte, references > 1)?;
            }
        } else {
            let mut in_part = count_in_part(&mut body, cte.id, true);
            for later in &mut kept {
                in_part += count_in_part(&mut later.rel, cte.id, later.is_read_in_part);
            }
            cte.is_read_in_part = in_part == references;
            kept.push(cte);
        }
    }
    for (_, part) in &mut parts {
        match part {
            WithPart::Query { query, .. } => query.locks_rows = query.rel.locks_rows(),
            WithPart::Write(write) => {
                if let WriteOp::Update(UpdateOp { source, .. })
                | WriteOp::Delete(DeleteOp { source }) = &mut write.op
                {
                    keep_partners_if_volatile(source);
                }
            }
        }
    }
    binder.writes.append(&mut parts);
    kept.reverse();
    if kept.is_empty() {
        return Ok(body);
    }
    let fields = body.fields.clone();
    Ok(Rel::new(RelNode::With { ctes: kept, body: Box::new(body) }, fields))
}

/// Gives `cte` to the `parts` that read it. False if that would run it more often than it may.
fn give_to_parts(
    binder: &Binder<'_>,
    cte: &mut Cte,
    parts: &mut [(CteId, WithPart)],
    is_read_by_body: bool,
) -> Result<bool> {
    let rels = parts.iter_mut().filter_map(|(_, part)| match part {
        WithPart::Write(write) => write.op.rel_mut(),
        WithPart::Query { query, .. } => Some(&mut query.rel),
    });
    let readers: Vec<&mut Rel> =
        rels.filter_map(|rel| (count(rel, cte.id) > 0).then_some(rel)).collect();
    if readers.len() + usize::from(is_read_by_body) > 1 && must_run_once(&mut cte.rel) {
        return Ok(false);
    }
    for rel in readers {
        if is_volatile(&mut cte.rel) {
            let body = Box::new(std::mem::replace(rel, plan::one_row()));
            let fields = body.fields.clone();
            *rel = Rel::new(RelNode::With { ctes: vec![cte.clone()], body }, fields);
        } else {
            inline_cte(binder, rel, cte, true)?;
        }
    }
    Ok(true)
}

/// Puts `cte` in place of its references in `rel`. `is_copy`: it stays elsewhere too.
fn inline_cte(binder: &Binder<'_>, rel: &mut Rel, cte: &mut Cte, is_copy: bool) -> Result<()> {
    let references = count(rel, cte.id);
    if references == 0 {
        return Ok(());
    }
    let copies = references - usize::from(!is_copy);
    binder.resolver.grow(copies.saturating_mul(cte.rel.size()))?;
    substitute(rel, cte);
    syntax::limits::check_plan_depth(rel.depth())?;
    binder.resolver.ctx.charge(rel.size())
}

/// What a WITH query locks does not depend on the conditions of who reads it, also if it is put in their place: none passes
/// a LIMIT, though it be ALL.
fn keep_conditions_out(rel: &mut Rel) {
    match &mut rel.node {
        RelNode::Project { input, .. } => keep_conditions_out(input),
        RelNode::LockRows { .. } => {
            let fields = rel.fields.clone();
            let input = Box::new(std::mem::replace(rel, plan::one_row()));
            *rel =
                Rel::new(RelNode::Limit { input, limit: None, offset: None, ties: None }, fields);
        }
        _ => {}
    }
}

fn count(rel: &mut Rel, id: CteId) -> usize {
    let mut found = 0;
    rel.walk_mut(0, &mut |node, _| {
        if let RelNode::CteRef { id: own, .. } = &node.node {
            found += usize::from(*own == id);
        }
    });
    found
}

/// Whether no reference in `rel` is sure to read all rows. `may_stop`: the reader of `rel` may stop.
fn may_stop_reading(rel: &mut Rel, id: CteId, may_stop: bool) -> bool {
    count_in_part(rel, id, may_stop) == count(rel, id)
}

/// The references whose rows are passed on one by one to somebody who may stop. `may_stop`: who reads `rel` may.
fn count_in_part(rel: &mut Rel, id: CteId, may_stop: bool) -> usize {
    let may_stop = match &mut rel.node {
        RelNode::CteRef { id: own, .. } => return usize::from(may_stop && *own == id),
        RelNode::Limit { limit, ties: None, .. } => may_stop || limit.is_some(),
        RelNode::Project { .. }
        | RelNode::Filter { .. }
        | RelNode::SetOp { op: SetOperator::Union, all: true, .. } => may_stop,
        RelNode::Apply { kind: ApplyKind::Exists, left, right, .. } => {
            return count_in_part(left, id, false) + count_in_part(right, id, true);
        }
        _ => false,
    };
    rel.inputs_mut().into_iter().map(|(input, _)| count_in_part(input, id, may_stop)).sum()
}

fn must_run_once(rel: &mut Rel) -> bool {
    let mut samples = false;
    rel.walk_mut(0, &mut |rel, _| {
        samples |=
            matches!(rel.node, RelNode::Scan { sample: Some(Sample { seed: None, .. }), .. });
    });
    samples || is_volatile(rel) || rel.locks_rows()
}

pub(crate) fn is_volatile(rel: &mut Rel) -> bool {
    let varies = |call: &SetCall| call.function.volatility() == Volatility::Volatile;
    let mut found = false;
    rel.walk_mut(0, &mut |rel, _| {
        found |= match &rel.node {
            RelNode::ProjectSet { items, .. } => {
                items.iter().any(|item| matches!(item, ProjectItem::Set(call) if varies(call)))
            }
            RelNode::TableFunction { functions, .. } => functions
                .iter()
                .any(|own| matches!(&own.source, TableFunctionSource::Set(call) if varies(call))),
            _ => false,
        } || rel.exprs_mut().iter().any(|expr| expr.is_volatile());
    });
    found
}

fn substitute(rel: &mut Rel, cte: &Cte) {
    rel.walk_mut(0, &mut |node, depth| {
        if let RelNode::CteRef { id, .. } = &node.node
            && *id == cte.id
        {
            let fields = std::mem::take(&mut node.fields);
            let label = node.label.take();
            *node = cte.rel.clone();
            if let Some(reference) = label {
                let aliases = || reference.within.iter().chain([&reference.alias]);
                node.each_label(|label| aliases().for_each(|alias| label.enclose(alias)));
            }
            node.shift_outer(depth as isize);
            node.fields = fields;
        }
    });
}
