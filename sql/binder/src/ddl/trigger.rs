//! CREATE, ALTER and DROP TRIGGER. The catalog checks which kinds of trigger a relation can have.

use crate::bind::Binder;
use crate::bind::alter::{ddl, skip};
use crate::bind::deparse::Tree;
use crate::bind::instead::view_as_table;
use crate::bind::scope::{Clause, Scope};
use catalog::routine::FunctionRef;
use catalog::trigger::{BUILT_IN_FUNCTIONS, TriggerDescriptor};
use catalog::{BoundSql, Relation, TableDescriptor};
use plan::{CommentTarget, DdlPlan, Planned, TriggerChange};
use std::sync::Arc;
use syntax::ast::{NameOnTable, ObjectName, StoredText, TriggerAction, TriggerClauses};
use syntax::schema::{TriggerConstraint, TriggerEnabled, TriggerEvent, TriggerTiming};
use syntax::{PlanError, Result, Tok, tokenize};

impl Binder<'_> {
    pub(super) fn trigger_statement(
        &mut self,
        on: &NameOnTable,
        action: &TriggerAction,
    ) -> Result<Planned> {
        if matches!(action, TriggerAction::Drop { if_exists: true })
            && let Some(notice) = notice_if_missing(on, "trigger", self.existing_trigger(on))?
        {
            return Ok(skip(notice, "DROP TRIGGER"));
        }
        let (table, name) = (self.trigger_relation(&on.table)?, on.name.name.clone());
        let (change, tag) = match action {
            TriggerAction::Create(clauses) => {
                let trigger = Box::new(self.new_trigger(name, clauses, &table)?);
                (
                    TriggerChange::Create { trigger, or_replace: clauses.or_replace },
                    "CREATE TRIGGER",
                )
            }
            TriggerAction::Rename(to) => {
                (TriggerChange::Rename { from: name, to: to.name.clone() }, "ALTER TRIGGER")
            }
            TriggerAction::Drop { .. } => (TriggerChange::Drop(name), "DROP TRIGGER"),
        };
        Ok(ddl(DdlPlan::Trigger(table.oid, change), tag))
    }

    pub(super) fn existing_trigger(&self, on: &NameOnTable) -> Result<CommentTarget> {
        let relation = self.relation(&on.table)?.oid();
        let found =
            self.context.catalog.triggers_on(relation).iter().find(|own| own.name == on.name.name);
        Ok(CommentTarget::Trigger {
            relation,
            trigger: found.ok_or_else(|| missing(on, "trigger"))?.oid,
        })
    }

    /// What WHEN sees: the old row, followed by the new one.
    pub(in crate::bind) fn trigger_scope(table: &TableDescriptor) -> Scope {
        let mut scope = Self::row_scope(table, "old", 0);
        scope.append(Self::row_scope(table, "new", 0), table.columns.len());
        scope
    }

    fn trigger_relation(&mut self, name: &ObjectName) -> Result<Arc<TableDescriptor>> {
        match self.relation(name)? {
            Relation::Table(table) => Ok(table.clone()),
            Relation::View(view) => Ok(Arc::new(view_as_table(view))),
            _ => self.target(name),
        }
    }

    fn new_trigger(
        &mut self,
        name: String,
        clauses: &TriggerClauses,
        table: &TableDescriptor,
    ) -> Result<TriggerDescriptor> {
        let mut update_columns = Vec::new();
        for column in &clauses.update_columns {
            let id = table.columns[self.target_column(table, column)?].id;
            if update_columns.contains(&id) {
                return Err(PlanError::new(
                    "42701",
                    format!("column \"{}\" specified more than once", column.name),
                ));
            }
            update_columns.push(id);
        }
        let constraint = match &clauses.constraint {
            Some((own, Some(from))) => Some(TriggerConstraint {
                referenced_table: Some(self.relation(from)?.oid()),
                ..*own
            }),
            other => other.as_ref().map(|(own, _)| *own),
        };
        Ok(TriggerDescriptor {
            oid: 0,
            name,
            timing: clauses.timing,
            events: clauses.events.clone(),
            update_columns,
            for_each_row: clauses.for_each_row,
            when: clauses
                .when
                .as_ref()
                .map(|text| self.trigger_when(text, clauses, table))
                .transpose()?,
            function: self.trigger_function(&clauses.function)?,
            arguments: clauses.arguments.clone(),
            old_table: clauses.old_table.clone(),
            new_table: clauses.new_table.clone(),
            constraint,
            enabled: TriggerEnabled::Origin,
            parent: None,
            attached_by: None,
        })
    }

    fn trigger_function(&self, name: &ObjectName) -> Result<FunctionRef> {
        if name.schema().is_none_or(|schema| schema == "pg_catalog")
            && BUILT_IN_FUNCTIONS.iter().any(|(own, _)| *own == name.name())
        {
            return Ok(FunctionRef::BuiltIn(name.name().to_owned()));
        }
        let found =
            self.routines_named(name)?.into_iter().find(|own| own.inputs().next().is_none());
        found
            .map(|own| FunctionRef::Routine(own.oid))
            .ok_or_else(|| PlanError::new("42883", format!("function {name}() does not exist")))
    }

    fn trigger_when(
        &mut self,
        text: &StoredText,
        clauses: &TriggerClauses,
        table: &TableDescriptor,
    ) -> Result<BoundSql> {
        let scope = Self::trigger_scope(table);
        let (bound, notes) =
            self.noting(|b| b.expr_without_subquery(&text.expr, scope, Clause::TriggerWhen))?;
        for column in self.resolver.coerce_to_boolean(bound, "argument of WHEN")?.columns() {
            let (trigger, values) = match column.checked_sub(table.columns.len()) {
                _ if !clauses.for_each_row => ("statement", "column values"),
                None if clauses.events.contains(&TriggerEvent::Insert) => ("INSERT", "OLD values"),
                Some(_) if clauses.events.contains(&TriggerEvent::Delete) => {
                    ("DELETE", "NEW values")
                }
                Some(at)
                    if clauses.timing == TriggerTiming::Before
                        && table.columns[at].generated.is_some() =>
                {
                    ("BEFORE", "NEW generated columns")
                }
                _ => continue,
            };
            let message = format!("{trigger} trigger's WHEN condition cannot reference {values}");
            return Err(self.error("42P17", message, text.pos));
        }
        let sql = self.stored_text(Tree::TriggerCondition(&text.expr), &notes, text)?;
        if clauses.timing == TriggerTiming::Before && reads_new_tableoid(&sql)? {
            let message = "BEFORE trigger's WHEN condition cannot reference NEW system columns";
            return Err(self.error("0A000", message, text.pos));
        }
        Ok(sql)
    }
}

/// The bound condition cannot tell, because `tableoid` becomes a constant.
fn reads_new_tableoid(sql: &str) -> Result<bool> {
    let wanted = [Tok::Word("new".to_owned()), Tok::Dot, Tok::Word("tableoid".to_owned())];
    Ok(tokenize(sql)?.windows(3).any(|name| name.iter().map(|own| &own.tok).eq(&wanted)))
}

pub(super) fn missing(on: &NameOnTable, kind: &str) -> PlanError {
    let (name, table) = (&on.name.name, on.table.name());
    PlanError::new("42704", format!("{kind} \"{name}\" for table \"{table}\" does not exist"))
}

/// The notice of DROP ... IF EXISTS if `lookup` has missed the object or its table.
pub(super) fn notice_if_missing(
    on: &NameOnTable,
    kind: &str,
    lookup: Result<CommentTarget>,
) -> Result<Option<String>> {
    let Err(error) = lookup else { return Ok(None) };
    let (name, table) = (&on.name.name, &on.table);
    match error.sqlstate {
        "42P01" => Ok(Some(format!("{error}, skipping"))),
        "42704" => {
            Ok(Some(format!("{kind} \"{name}\" for relation \"{table}\" does not exist, skipping")))
        }
        _ => Err(error),
    }
}
