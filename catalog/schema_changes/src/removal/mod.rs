//! DROP: what else goes, what refuses.
//!
//! A dependent is either *auto* (goes silently: a column's indexes, an owned sequence) or *normal*
//! (RESTRICT refuses, CASCADE drops it with a notice: a view over a table, a foreign key that
//! points at it). `dependents` knows the edges; everything else is a walk over them, as in
//! PostgreSQL's dependency.c.

use super::dependents::dependents;
use super::{CatalogChange, TypeChange};
use crate::conflict::rename_merge;
use crate::database::CommentKey;
use crate::deparse::Names;
use crate::error::CatalogError;
use crate::inheritance::Member;
use crate::persistence::ObjectKey;
use crate::snapshot::Catalog;
use crate::table::{ColumnId, ROWS_INDEX, TableDescriptor};
use crate::types::TypeKind;
use crate::virtual_tables::class;
use crate::{Oid, Relation, Result, Securable};
use core_domain::{Key, Span};
use datum::keywords::quote_identifier;
use std::collections::BTreeMap;

/// More dependents than this are counted, not listed.
const REPORTED_MAX: usize = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DropBehavior {
    #[default]
    Restrict,
    Cascade,
}

/// What DROP said it would drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropKind {
    Table,
    View,
    MaterializedView,
    Sequence,
    Index,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    Schema(Oid),
    /// Table, view or sequence.
    Relation(Oid),
    Index(Oid),
    Column(Oid, ColumnId),
    /// A column's DEFAULT.
    Default(Oid, ColumnId),
    Constraint(Oid, Oid),
    Type(Oid),
    /// Of a composite type, by position.
    Attribute(Oid, usize),
    /// The domain and its check.
    DomainCheck(Oid, Oid),
    Extension(Oid),
    Collation(Oid),
    Routine(Oid),
    /// The relation and its trigger.
    Trigger(Oid, Oid),
    /// The table and its policy.
    Policy(Oid, Oid),
    /// The table and its statistics object.
    Statistics(Oid, Oid),
    /// The table, and a publication that names it.
    Listing(Oid, Oid),
    /// The expiry expression of this table.
    Expiration(Oid),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    Auto,
    Normal,
}

impl DropKind {
    pub fn word(self) -> &'static str {
        match self {
            DropKind::Table => "table",
            DropKind::View => "view",
            DropKind::MaterializedView => "materialized view",
            DropKind::Sequence => "sequence",
            DropKind::Index => "index",
        }
    }

    fn fits(self, relation: &Relation<'_>) -> bool {
        match relation {
            Relation::Table(t) if t.materialized.is_some() => self == DropKind::MaterializedView,
            Relation::Table(_) => self == DropKind::Table,
            Relation::View(_) => self == DropKind::View,
            Relation::Sequence(_) => self == DropKind::Sequence,
            Relation::Index(..) => self == DropKind::Index,
            Relation::Virtual(_) => false,
        }
    }
}

impl CatalogChange {
    /// Finds what `DROP kind [IF EXISTS] [schema.]name` names; `None` after a notice.
    ///
    /// # Errors
    /// 42P01 if it is not there, 42809 if it is something else.
    pub fn find_for_drop(
        &mut self,
        kind: DropKind,
        schema: Option<&str>,
        name: &str,
        if_exists: bool,
    ) -> Result<Option<Oid>> {
        let word = kind.word();
        if let Some(schema) = schema
            && self.catalog.schema_oid(self.database, schema).is_none()
        {
            if if_exists {
                self.notice(format!("schema \"{schema}\" does not exist, skipping"));
                return Ok(None);
            }
            return Err(CatalogError::no_schema(schema));
        }
        match self.catalog.resolve(self.database, &self.search_path, schema, name) {
            Some(found) if kind.fits(&found) => Ok(Some(found.oid())),
            Some(Relation::Virtual(_)) => {
                let what = format!("permission denied: \"{name}\" is a system catalog");
                Err(CatalogError::new("42501", what))
            }
            Some(found) => {
                let a = if word.starts_with('i') { "an" } else { "a" };
                let what = format!("\"{}\" is not {a} {word}", found.name());
                let is = found.kind();
                let an = if is.starts_with('i') { "an" } else { "a" };
                let hint = format!("Use DROP {} to remove {an} {is}.", is.to_uppercase());
                Err(CatalogError::new("42809", what).hint(hint))
            }
            None => {
                let full = match schema {
                    Some(schema) if !if_exists => format!("{schema}.{name}"),
                    _ => name.to_owned(),
                };
                if if_exists {
                    self.notice(format!("{word} \"{full}\" does not exist, skipping"));
                    return Ok(None);
                }
                Err(CatalogError::new("42P01", format!("{word} \"{full}\" does not exist")))
            }
        }
    }

    /// Makes every DROP of this change cascade, which shows the objects that RESTRICT refuses to drop.
    pub fn always_cascade(&mut self) {
        self.always_cascades = true;
    }

    /// DROP TABLE | VIEW | SEQUENCE | INDEX, several at a time.
    pub fn drop_relations(&mut self, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
        let mut targets = Vec::new();
        for oid in oids {
            match self.catalog.relation_by_oid(*oid) {
                Some(Relation::Index(table, index)) => {
                    if let Some(parent) = index.parent.filter(|parent| !oids.contains(parent)) {
                        return Err(self.required_by(Object::Index(*oid), Object::Index(parent)));
                    }
                    if let Some(constraint) = table.constraint_of_index(*oid) {
                        let table = self.shown(table.schema, &table.name);
                        let what = format!(
                            "cannot drop index {} because constraint {} on table {table} requires it",
                            index.name, constraint.name
                        );
                        let hint = format!(
                            "You can drop constraint {} on table {table} instead.",
                            constraint.name
                        );
                        return Err(CatalogError::new("2BP01", what).hint(hint));
                    }
                    targets.push(Object::Index(*oid));
                }
                Some(Relation::Sequence(sequence)) => {
                    if let Some((table, column)) = identity_of(&self.catalog, *oid) {
                        let table = self.shown(table.schema, &table.name);
                        let what = format!(
                            "cannot drop sequence {} because column {column} of table {table} \
                             requires it",
                            sequence.name
                        );
                        let hint =
                            format!("You can drop column {column} of table {table} instead.");
                        return Err(CatalogError::new("2BP01", what).hint(hint));
                    }
                    targets.push(Object::Relation(*oid));
                }
                Some(_) => targets.push(Object::Relation(*oid)),
                None => return Err(CatalogError::no_relation(&oid.to_string())),
            }
        }
        self.drop_objects(&targets, behavior)
    }

    pub fn drop_schemas(&mut self, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
        let targets: Vec<Object> = oids.iter().map(|o| Object::Schema(*o)).collect();
        self.drop_objects(&targets, behavior)
    }

    pub fn drop_extensions(&mut self, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
        let targets: Vec<Object> = oids.iter().map(|o| Object::Extension(*o)).collect();
        self.drop_objects(&targets, behavior)
    }

    /// Drops the schemas, relations and routines among `objects`, and the types and extensions of `owners`, as one statement.
    pub(super) fn drop_securables(
        &mut self,
        objects: &[Securable],
        owners: &[Oid],
        behavior: DropBehavior,
    ) -> Result<()> {
        let targets = objects.iter().filter_map(|object| match *object {
            Securable::Schema(oid) => Some(Object::Schema(oid)),
            Securable::Relation(oid) => Some(Object::Relation(oid)),
            Securable::Routine(oid) => Some(Object::Routine(oid)),
            Securable::Database(_) | Securable::Column(..) => None,
        });
        let types = self.catalog.types_of(self.database).filter(|ty| owners.contains(&ty.owner));
        let extensions =
            self.catalog.extensions_of(self.database).filter(|own| owners.contains(&own.owner));
        let targets = targets.chain(types.map(|ty| Object::Type(ty.oid)));
        let collations =
            self.catalog.collations_of(self.database).filter(|own| owners.contains(&own.owner));
        let targets = targets.chain(collations.map(|own| Object::Collation(own.oid)));
        let targets: Vec<_> =
            targets.chain(extensions.map(|own| Object::Extension(own.oid))).collect();
        self.drop_objects(&targets, behavior)
    }

    /// ALTER TABLE ... DROP COLUMN. If rows were keyed by it, `rewrites` has the table.
    pub fn drop_column(
        &mut self,
        table: Oid,
        column: &str,
        if_exists: bool,
        behavior: DropBehavior,
    ) -> Result<()> {
        let edited = self.edit_table(table)?;
        match edited.column_named(column) {
            Some((_, found)) => {
                self.refuse_partition_column(&edited, found.id, "drop")?;
                self.refuse_only(
                    table,
                    "cannot drop column from only the partitioned table when partitions exist",
                )?;
                self.drop_member(table, Member::Column(column), behavior)
            }
            None if if_exists => {
                self.notice(format!(
                    "column \"{column}\" of relation \"{}\" does not exist, skipping",
                    edited.name
                ));
                Ok(())
            }
            None => Err(CatalogError::no_column(column, &edited.name)),
        }
    }

    /// ALTER TABLE ... DROP CONSTRAINT.
    pub fn drop_constraint(
        &mut self,
        table: Oid,
        name: &str,
        if_exists: bool,
        behavior: DropBehavior,
    ) -> Result<()> {
        if self.drop_named_not_null(table, name, if_exists)? {
            return Ok(());
        }
        let edited = self.edit_table(table)?;
        match edited.constraint_named(name) {
            Some(found) => {
                let parent = found.parent.or_else(|| edited.index(found.index()?)?.parent);
                self.refuse_inherited(
                    parent,
                    format!(
                        "cannot drop inherited constraint \"{name}\" of relation \"{}\"",
                        edited.name
                    ),
                )?;
                if matches!(found.kind, crate::ConstraintKind::Check(_)) {
                    self.refuse_only(table, "cannot remove constraint from only the partitioned table when partitions exist")?;
                    return self.drop_member(table, Member::Check(name), behavior);
                }
                self.drop_objects(&[Object::Constraint(table, found.oid)], behavior)
            }
            None if if_exists => {
                self.notice(format!(
                    "constraint \"{name}\" of relation \"{}\" does not exist, skipping",
                    edited.name
                ));
                Ok(())
            }
            None => Err(CatalogError::no_constraint(name, &edited.name)),
        }
    }

    pub(super) fn drop_objects(
        &mut self,
        targets: &[Object],
        behavior: DropBehavior,
    ) -> Result<()> {
        let plan = self.plan_drop(targets);
        if !plan.reported.is_empty() {
            let lines = plan.reported.len();
            let list = |line: &dyn Fn(&(Object, Object)) -> String| {
                let mut text: Vec<String> =
                    plan.reported.iter().take(REPORTED_MAX).map(line).collect();
                if lines > REPORTED_MAX {
                    text.push(format!("and {} other objects", lines - REPORTED_MAX));
                }
                text.join("\n")
            };
            if behavior == DropBehavior::Restrict && !self.always_cascades {
                let what = match targets {
                    [one] => format!(
                        "cannot drop {} because other objects depend on it",
                        self.describe(*one)
                    ),
                    _ => "cannot drop desired object(s) because other objects depend on them"
                        .to_owned(),
                };
                let detail = list(&|(dependent, on)| {
                    format!("{} depends on {}", self.describe(*dependent), self.describe(*on))
                });
                let hint = "Use DROP ... CASCADE to drop the dependent objects too.";
                return Err(CatalogError::new("2BP01", what).detail(detail).hint(hint));
            }
            let cascades = |(dependent, _): &(Object, Object)| {
                format!("drop cascades to {}", self.describe(*dependent))
            };
            let (message, detail) = match plan.reported.as_slice() {
                [one] => (cascades(one), None),
                _ => (format!("drop cascades to {lines} other objects"), Some(list(&cascades))),
            };
            self.notices_push("00000", message, detail);
        }
        // Parts of composite types and row types last, when the columns that stored them may be gone; and from the end,
        // so that positions hold.
        let (mut parts, others): (Vec<_>, Vec<_>) =
            plan.order.into_iter().partition(|object| matches!(object, Object::Attribute(..)));
        parts.sort_unstable_by(|a, b| b.cmp(a));
        for object in others.iter().chain(&parts) {
            self.remove(*object)?;
        }
        others.iter().try_for_each(|object| match object {
            Object::Column(table, _) => self.refuse_if_stored(*table),
            _ => Ok(()),
        })
    }

    /// Everything that goes, dependents first, and of that what the user did not ask for, each
    /// with what it depends on.
    fn plan_drop(&self, targets: &[Object]) -> DropPlan {
        let mut found: BTreeMap<Object, Edge> = targets.iter().map(|t| (*t, Edge::Auto)).collect();
        let mut order = targets.to_vec();
        let mut reasons: Vec<(Object, Object)> = Vec::new();
        let mut at = 0;
        while at < order.len() {
            let object = order[at];
            at += 1;
            let all = dependents(&self.catalog, self.database, object, self.call_finder);
            for (dependent, edge) in all {
                match found.get(&dependent) {
                    None => {
                        found.insert(dependent, edge);
                        order.push(dependent);
                        if edge == Edge::Normal {
                            reasons.push((dependent, object));
                        }
                    }
                    // Reached silently as well: then it is not worth a word.
                    Some(Edge::Normal) if edge == Edge::Auto => {
                        found.insert(dependent, edge);
                        reasons.retain(|(d, _)| *d != dependent);
                    }
                    Some(_) => {}
                }
            }
        }
        // Part of a table or column that goes anyway.
        reasons.retain(|(dependent, _)| match dependent {
            Object::Default(table, column)
                if found.contains_key(&Object::Column(*table, *column)) =>
            {
                false
            }
            Object::Column(table, _)
            | Object::Default(table, _)
            | Object::Constraint(table, _)
            | Object::Trigger(table, _)
            | Object::Statistics(table, _)
            | Object::Listing(table, _)
            | Object::Expiration(table)
            | Object::Policy(table, _) => !found.contains_key(&Object::Relation(*table)),
            Object::Attribute(ty, _) | Object::DomainCheck(ty, _) => {
                !found.contains_key(&Object::Type(*ty))
            }
            Object::Index(oid) => self
                .catalog
                .index(*oid)
                .is_none_or(|(table, _)| !found.contains_key(&Object::Relation(table.oid))),
            Object::Schema(_)
            | Object::Relation(_)
            | Object::Type(_)
            | Object::Collation(_)
            | Object::Routine(_)
            | Object::Extension(_) => true,
        });
        order.reverse();
        DropPlan { order, reported: reasons }
    }

    fn remove(&mut self, object: Object) -> Result<()> {
        match object {
            Object::Schema(oid) => {
                self.unpublish_schema(oid)?;
                self.catalog.remove_schema(oid);
                self.touched.insert(ObjectKey::Schema(oid));
                self.drop_comments(class::NAMESPACE, oid, None);
                self.drop_acls(Securable::Schema(oid));
            }
            Object::Relation(oid) => {
                self.touch_relatives(oid);
                self.unlink_from_parents(oid)?;
                self.remove_relation(oid);
            }
            Object::Routine(oid) => self.remove_routine(oid),
            Object::Trigger(relation, oid) => self.remove_trigger(relation, oid)?,
            Object::Policy(table, oid) => self.remove_policy(table, oid),
            Object::Statistics(_, oid) => self.remove_statistics(oid)?,
            Object::Listing(table, publication) => self.remove_listing(table, publication),
            Object::Expiration(table) if self.catalog.table(table).is_none() => {}
            Object::Expiration(table) => self.set_expiration(table, None)?,
            Object::Type(oid) => self.remove_type(oid),
            Object::Extension(oid) => self.remove_extension(oid),
            Object::Collation(oid) => self.remove_collation(oid),
            Object::Attribute(oid, _) | Object::DomainCheck(oid, _)
                if self.catalog.defined_type(oid).is_none() => {}
            Object::Attribute(oid, at) => {
                let mut ty = self.edit_type(oid)?;
                if let TypeKind::Composite(attributes) = &mut ty.kind {
                    self.remove_attribute(oid, attributes, at)?;
                    ty.raise_layout(Some(at));
                }
                self.put_type(ty);
            }
            Object::DomainCheck(oid, check) => {
                let name = self
                    .catalog
                    .domain_check(check)
                    .map_or_else(String::new, |(_, own)| own.name.clone());
                self.alter_type(oid, &TypeChange::DropCheck { name, if_exists: false })?;
            }
            Object::Index(oid) => {
                if let Some((table, _)) = self.catalog.index(oid) {
                    let mut table = self.edit_table(table.oid)?;
                    self.remove_index(&mut table, oid)?;
                    self.put_table(table);
                }
            }
            Object::Column(table, column) => self.remove_column(table, column)?,
            Object::Default(table, column) => {
                if self.catalog.table(table).is_some() {
                    let mut table = self.edit_table(table)?;
                    if let Some(at) = table.ordinal(column) {
                        table.columns[at].default = None;
                        table.columns[at].default_sequences.clear();
                    }
                    self.put_table(table);
                }
            }
            Object::Constraint(table, constraint) => {
                if self.catalog.table(table).is_some() {
                    let mut table = self.edit_table(table)?;
                    if let Some(index) = table.constraint(constraint).and_then(|c| c.index()) {
                        self.remove_index(&mut table, index)?;
                    }
                    table.constraints.retain(|c| c.oid != constraint);
                    self.put_table(table);
                    self.drop_comments(class::CONSTRAINT, constraint, None);
                }
            }
        }
        Ok(())
    }

    /// Forgets a table, view or sequence, and with a table its storage.
    pub(super) fn remove_relation(&mut self, oid: Oid) {
        for trigger in self.catalog.triggers_on(oid).iter().map(|own| own.oid).collect::<Vec<_>>() {
            self.drop_comments(class::TRIGGER, trigger, None);
        }
        if let Some(table) = self.catalog.remove_table(oid) {
            for policy in &table.row_security.policies {
                self.drop_comments(class::POLICY, policy.oid, None);
            }
            self.touched.insert(ObjectKey::Table(oid));
            self.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
            self.update.new_indexes.retain(|(table, _)| *table != oid);
            self.update.rewrites.retain(|r| r.table != oid);
            for index in &table.indexes {
                self.drop_comments(class::RELATION, index.oid, None);
            }
            for constraint in &table.constraints {
                self.drop_comments(class::CONSTRAINT, constraint.oid, None);
            }
        }
        if self.catalog.remove_view(oid).is_some() {
            self.touched.insert(ObjectKey::View(oid));
        }
        if self.catalog.remove_sequence(oid).is_some() {
            self.touched.insert(ObjectKey::Sequence(oid));
            self.update.dropped_sequences.push(oid);
        }
        self.drop_comments(class::RELATION, oid, None);
        self.drop_acls(Securable::Relation(oid));
    }

    pub(super) fn remove_index(&mut self, table: &mut TableDescriptor, oid: Oid) -> Result<()> {
        let Some(at) = table.indexes.iter().position(|i| i.oid == oid) else { return Ok(()) };
        let index = table.indexes.remove(at);
        self.drop_comments(class::RELATION, oid, None);
        if index.id == ROWS_INDEX {
            // Rows are keyed by it: they need a hidden row id instead, in new storage.
            return self.rewrite(table);
        }
        self.update.new_indexes.retain(|(of, id)| (*of, *id) != (table.oid, index.id));
        self.update.dropped_spans.push(Span::prefix(Key::index_prefix(table.id, index.id)));
        Ok(())
    }

    fn remove_column(&mut self, oid: Oid, column: ColumnId) -> Result<()> {
        if self.catalog.table(oid).is_none() {
            return Ok(());
        }
        let mut table = self.edit_table(oid)?;
        if let Some(name) = table.column(column).map(|dropped| dropped.name.clone()) {
            rename_merge(&mut table, &name, None);
        }
        table.columns.retain(|c| c.id != column);
        table.statistics.retain(|own| !own.columns.contains(&column));
        self.put_table(table);
        self.drop_comments(class::RELATION, oid, Some(i32::from(column.0)));
        self.drop_acls(Securable::Column(oid, column));
        Ok(())
    }

    /// The error for dropping an object that is a part of `whole`.
    pub(super) fn required_by(&self, part: Object, whole: Object) -> CatalogError {
        let (part, whole) = (self.describe(part), self.describe(whole));
        CatalogError::new("2BP01", format!("cannot drop {part} because {whole} requires it"))
            .hint(format!("You can drop {whole} instead."))
    }

    /// An object as messages name it: `constraint c on table t`.
    pub(super) fn describe(&self, object: Object) -> String {
        let table = |oid: Oid| {
            let table = self.catalog.table(oid);
            table.map_or(String::new(), |t| self.shown(t.schema, &t.name))
        };
        let column = |oid: Oid, id: ColumnId| {
            let column = self.catalog.table(oid).and_then(|t| t.column(id));
            column.map_or(String::new(), |c| quote_identifier(&c.name).into_owned())
        };
        match object {
            Object::Schema(oid) => {
                format!("schema {}", self.catalog.schema_name(oid).unwrap_or_default())
            }
            Object::Relation(oid) | Object::Index(oid) => match self.catalog.relation_by_oid(oid) {
                Some(r) => format!("{} {}", r.kind(), self.shown(r.schema(), r.name())),
                None => format!("relation {oid}"),
            },
            Object::Collation(oid) => self.shown_collation(oid),
            Object::Routine(oid) => self.shown_routine(oid),
            Object::Trigger(relation, oid) => {
                let name = self.catalog.trigger(oid).map_or("", |(_, own)| &own.name);
                format!("trigger {name} on {}", self.describe(Object::Relation(relation)))
            }
            Object::Policy(relation, oid) => {
                let found = self.catalog.policies().find(|(_, own)| own.oid == oid);
                format!(
                    "policy {} on table {}",
                    found.map_or("", |(_, own)| &own.name),
                    table(relation)
                )
            }
            Object::Expiration(oid) => {
                format!("{} of table {}", crate::expiry::EXPRESSION, table(oid))
            }
            Object::Listing(relation, publication) => {
                let name = self.publication(publication).map(|own| own.name).unwrap_or_default();
                format!("publication of table {} in publication {name}", table(relation))
            }
            Object::Statistics(_, oid) => {
                format!("statistics object {}", self.shown_statistics(oid).unwrap_or_default())
            }
            Object::Type(oid) => format!("type {}", self.shown_type(oid)),
            Object::Attribute(oid, at) => {
                let name =
                    self.catalog.defined_type(oid).map_or("", |ty| &ty.attributes()[at].name);
                format!(
                    "column {} of composite type {}",
                    quote_identifier(name),
                    self.shown_type(oid)
                )
            }
            Object::DomainCheck(_, check) => {
                format!(
                    "constraint {}",
                    self.catalog.domain_check(check).map_or("", |(_, own)| &own.name)
                )
            }
            Object::Extension(oid) => {
                format!("extension {}", self.catalog.extension(oid).map_or("", |own| &own.name))
            }
            Object::Column(oid, id) => {
                format!("column {} of table {}", column(oid, id), table(oid))
            }
            Object::Default(oid, id) => {
                format!("default value for column {} of table {}", column(oid, id), table(oid))
            }
            Object::Constraint(oid, constraint) => {
                let found = self.catalog.table(oid).and_then(|t| t.constraint(constraint));
                let name = found.map_or("", |c| c.name.as_str());
                format!("constraint {} on table {}", quote_identifier(name), table(oid))
            }
        }
    }

    pub(super) fn shown_type(&self, oid: Oid) -> String {
        Names::new(self.database, &self.search_path).format_type(&self.catalog, oid, None)
    }

    /// A relation's name, qualified if the search path does not find it.
    pub(super) fn shown(&self, schema: Oid, name: &str) -> String {
        let found = self.catalog.resolve(self.database, &self.search_path, None, name);
        let quoted = quote_identifier(name);
        if found.is_some_and(|r| r.schema() == schema) {
            return quoted.into_owned();
        }
        let schema = self.catalog.schema_name(schema).unwrap_or_default();
        format!("{}.{quoted}", quote_identifier(schema))
    }
}

struct DropPlan {
    order: Vec<Object>,
    reported: Vec<(Object, Object)>,
}

/// The table and column that generate their identity from a sequence.
fn identity_of(catalog: &Catalog, sequence: Oid) -> Option<(&TableDescriptor, &str)> {
    let (table, column) = catalog.sequence(sequence)?.owned_by?;
    let table = catalog.table(table)?;
    let column = table.column(column)?;
    let identity = column.identity.is_some_and(|i| i.sequence == sequence);
    identity.then_some((&**table, column.name.as_str()))
}

/// The comment key of a relation or of one of its columns.
pub fn relation_comment(oid: Oid, column: Option<ColumnId>) -> CommentKey {
    let sub = column.map_or(0, |c| i32::from(c.0));
    CommentKey { class: class::RELATION, object: oid, sub }
}
