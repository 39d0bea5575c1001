//! Which large values of its old rows a statement's own expressions and its triggers read. The [`Writer`](super::Writer) fetches
//! those that constraints and indexes read.

use crate::execution::ExecContext;
use crate::table_code::TableCode;
use catalog::routine::{FunctionRef, Language};
use catalog::trigger::TriggerDescriptor;
use catalog::{ColumnDescriptor, TableDescriptor};
use expr::Needs;
use plan::{ConflictAction, InsertOp, OnConflict, WriteOp, WritePlan};
use sql_error::SqlResult;

/// For SET, RETURNING, policies and the conditions of views, by the ordinals of the plan's table. A column that RETURNING or a
/// condition reads of the new row is fetched for the old one, which passes it on.
pub(super) fn of_plan(plan: &WritePlan) -> Needs {
    if plan.has_row_subqueries() || plan.returns_versions() {
        return Needs::all();
    }
    let (set, filter) = match &plan.op {
        WriteOp::Update(update) => (&update.set[..], None),
        WriteOp::Insert(InsertOp {
            on_conflict: Some(OnConflict { action: ConflictAction::Update { set, filter, .. }, .. }),
            ..
        }) => (&set[..], filter.as_ref()),
        // The actions of MERGE read the rows of its query.
        WriteOp::Insert(_) | WriteOp::Delete(_) | WriteOp::Merge(_) => (&[][..], None),
    };
    let conditions = plan.view_checks.iter().chain(plan.policies.all()).map(|check| &check.expr);
    let later = plan.returning.iter().flat_map(|own| &own.exprs).chain(conditions);
    // The arguments of a `substring` may have other values in the new row.
    Needs::of(later).without_parts().and(set.iter().map(|(_, expr)| expr).chain(filter))
}

/// For the triggers and the partition constraint of a change in `leaf`, by the ordinals of `root`.
pub(super) fn around_row(
    ctx: &ExecContext,
    root: &TableCode,
    leaf: &TableCode,
    has_triggers: bool,
) -> SqlResult<Needs> {
    let triggers = root.table.triggers.iter().chain(&leaf.table.triggers).filter(|_| has_triggers);
    let partitioned = Vec::from_iter(ctx.catalog.ancestors(leaf.table.oid));
    let is_in_key = |name: &str, table: &TableDescriptor| {
        table.column_named(name).is_some_and(|(_, column)| table.is_partitioned_by(column.id))
    };
    let conditions = match has_triggers {
        true => leaf
            .trigger_conditions(&ctx.catalog)?
            .iter()
            .flatten()
            .flat_map(|own| own.columns())
            .collect(),
        false => Vec::new(),
    };
    let is_needed = |at: usize, column: &ColumnDescriptor| {
        partitioned.iter().any(|table| is_in_key(&column.name, table))
            || conditions.iter().any(|own| own % leaf.width() == at)
            || triggers.clone().any(|trigger| may_read(trigger, column, ctx))
    };
    let mut needed =
        leaf.table.columns.iter().enumerate().filter(|(at, column)| is_needed(*at, column));
    // A child's further columns have no ordinals in the root.
    let ordinals: Option<Vec<usize>> =
        needed.by_ref().map(|(_, own)| Some(root.table.column_named(&own.name)?.0)).collect();
    Ok(ordinals.map_or_else(Needs::all, Needs::columns))
}

/// It errs on the side of yes.
fn may_read(trigger: &TriggerDescriptor, column: &ColumnDescriptor, ctx: &ExecContext) -> bool {
    if trigger.old_table.is_some() || trigger.new_table.is_some() {
        return true;
    }
    if !trigger.for_each_row {
        return false;
    }
    let is_deferrable = trigger.constraint.as_ref().is_some_and(|own| own.deferrable);
    match &trigger.function {
        FunctionRef::BuiltIn(name) => !matches!(name.as_str(), "lo_manage" | "moddatetime"),
        // Its function may be replaced before it fires.
        FunctionRef::Routine(_) if is_deferrable => true,
        // The returned row is checked against lengths and domains.
        FunctionRef::Routine(_) if column.ty.typmod >= 0 || column.ty.domain.is_some() => true,
        FunctionRef::Routine(oid) => ctx.catalog.routine(*oid).is_none_or(|routine| {
            routine.language != Language::Plpgsql || body_may_read(&routine.body, &column.name)
        }),
    }
}

/// Whether a PL/pgSQL trigger function may name `column`, or uses NEW or OLD as a whole other than to return it. Comments and strings
/// count as code.
fn body_may_read(body: &str, column: &str) -> bool {
    let body = body.to_ascii_lowercase();
    if body.contains(&column.to_ascii_lowercase()) || body.contains("u&") || column.contains('"') {
        return true;
    }
    let is_of_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut records = body.match_indices("new").chain(body.match_indices("old"));
    records.any(|(at, word)| {
        let (before, after) = (&body[..at], &body[at + word.len()..]);
        let is_other_word = before.ends_with(is_of_word) || after.starts_with(is_of_word);
        let is_field = after
            .strip_prefix('.')
            .is_some_and(|rest| rest.starts_with(|c| is_of_word(c) || c == '"'));
        let statement = before.trim_end().strip_suffix("return");
        // After a comment that ends with that word, the statement may be another one.
        let is_returned = statement.is_some_and(|own| {
            !own.ends_with(is_of_word)
                && !before.trim_end_matches(' ').ends_with(['\n', '\r', '\t'])
        }) && after.trim_start().starts_with(';');
        !(is_other_word || is_field || is_returned)
    })
}

#[cfg(test)]
mod tests {
    use super::body_may_read;

    #[test]
    fn only_a_function_that_names_other_fields_leaves_a_column_alone() {
        let reads = |code: &str| body_may_read(&format!("BEGIN {code} RETURN NEW; END"), "Body");
        assert!(!reads("NEW.seen := now(); PERFORM renew(OLD.id, NEW.\"Title\");"));
        for code in [
            "NEW.n := length(NEW.\"Body\");",
            "PERFORM to_jsonb(NEW);",
            "INSERT INTO log SELECT OLD.*;",
            "EXECUTE 'SELECT $1' USING \"new\";",
            "x := -- return\n NEW;",
            "x := NEW.U&\"\\0042ody\";",
        ] {
            assert!(reads(code), "{code}");
        }
    }
}
