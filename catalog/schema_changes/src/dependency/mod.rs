//! The edges of the dependency graph, found in the descriptors when a DROP needs them.

pub(crate) mod constants;
mod type_users;

use catalog::builtin::class;
use catalog::derived_oids::default_oid;
use catalog::snapshot::references::{self, Reference};
use catalog::sql_text::{mentions, mentions_collation, mentions_column};
use catalog::usage::{self, CallFinder};
use catalog::{
    BoundSql, Catalog, ColumnDescriptor, ColumnId, ConstraintKind, Dependency, Oid, Relation,
    TableDescriptor, statistics,
};
use constants::Constants;
use type_users::{definition_owner, extension_users, index_owner, type_users};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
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
    EventTrigger(Oid),
    TextSearch(Oid),
}

impl Object {
    /// `None` for what has no row of its own in a system catalog.
    pub(crate) fn address(self, catalog: &Catalog) -> Option<Address> {
        let (class, oid) = match self {
            Self::Schema(oid) => (class::NAMESPACE, oid),
            Self::Relation(oid) | Self::Index(oid) => (class::RELATION, oid),
            Self::Column(table, id) => return Some((class::RELATION, table, id.0.into())),
            Self::Default(table, id) => (class::ATTRDEF, default_oid(table, id)),
            Self::Constraint(_, oid) | Self::DomainCheck(_, oid) => (class::CONSTRAINT, oid),
            Self::Type(oid) => (class::TYPE, oid),
            Self::Extension(oid) => (class::EXTENSION, oid),
            Self::Collation(oid) => (class::COLLATION, oid),
            Self::TextSearch(oid) => (catalog.search_object(oid)?.catalog_oid(), oid),
            Self::Routine(oid) => (catalog.routine(oid)?.class(), oid),
            Self::Trigger(_, oid) => (class::TRIGGER, oid),
            Self::Policy(_, oid) => (class::POLICY, oid),
            Self::Statistics(_, oid) => (class::STATISTICS, oid),
            Self::EventTrigger(oid) => (class::EVENT_TRIGGER, oid),
            Self::Attribute(..) | Self::Listing(..) | Self::Expiration(_) => return None,
        };
        Some((class, oid, 0))
    }
}

/// An object as `pg_depend` names it: its catalog, its OID, and the number of a column or zero.
pub type Address = (Oid, Oid, i32);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edge {
    Auto,
    Normal,
}

/// The objects that cannot exist without `object`.
pub(crate) fn dependents(
    catalog: &Catalog,
    database: Oid,
    object: Object,
    finder: Option<CallFinder>,
) -> Vec<(Object, Edge)> {
    let mut out = Vec::new();
    let mut add = |object, edge| out.push((object, edge));
    match object {
        Object::Type(oid) => type_users(catalog, oid, &mut add),
        Object::Extension(oid) => extension_users(catalog, oid, &mut add),
        Object::Collation(oid) => collation_users(catalog, oid, &mut add),
        Object::Routine(oid) => routine_users(catalog, oid, finder, &mut add),
        Object::Trigger(relation, oid) => clones(catalog, relation, oid, &mut add),
        Object::TextSearch(oid) => {
            for user in catalog
                .search_objects_of(database)
                .filter(|own| own.dictionaries().any(|used| used == oid))
            {
                add(Object::TextSearch(user.oid), Edge::Normal);
            }
        }
        Object::Schema(schema) => {
            for own in catalog.search_objects_of(database).filter(|own| own.schema == schema) {
                add(Object::TextSearch(own.oid), Edge::Normal);
            }
            for collation in catalog.collations.values().filter(|own| own.schema == schema) {
                add(Object::Collation(collation.oid), Edge::Normal);
            }
            for extension in catalog.extensions.values().filter(|own| own.schema == schema) {
                add(Object::Extension(extension.oid), Edge::Normal);
            }
            let members = references::holders_of(catalog, Reference::Owner(schema));
            for ty in members.types() {
                add(Object::Type(ty.oid), Edge::Normal);
            }
            for relation in catalog.relations_in(schema) {
                if !matches!(relation, Relation::Index(..)) {
                    // An owned sequence goes with its table, silently.
                    let owned = matches!(&relation, Relation::Sequence(s) if s.owned_by.is_some());
                    let edge = if owned { Edge::Auto } else { Edge::Normal };
                    add(Object::Relation(relation.oid()), edge);
                }
            }
            for (table, own) in statistics::statistics_in(catalog, schema) {
                add(Object::Statistics(table.oid, own.oid), Edge::Normal);
            }
            for routine in members.routines() {
                add(Object::Routine(routine.oid), Edge::Normal);
            }
        }
        Object::Relation(oid) => relation_dependents(catalog, oid, &mut add),
        Object::Column(oid, id) => column_dependents(catalog, oid, id, &mut add),
        Object::Index(oid) => {
            if let Some((table, _)) = catalog.index(oid) {
                index_users(catalog, table.oid, oid, &mut add);
                clones(catalog, table.oid, oid, &mut add);
            }
        }
        Object::Constraint(oid, constraint) => {
            clones(catalog, oid, constraint, &mut add);
            let found = catalog.table(oid).and_then(|t| t.constraint(constraint));
            if let Some(index) = found.and_then(|c| c.index()) {
                index_users(catalog, oid, index, &mut add);
                key_users(catalog, oid, constraint, finder, &mut add);
            }
        }
        Object::Default(..)
        | Object::Attribute(..)
        | Object::DomainCheck(..)
        | Object::Statistics(..)
        | Object::Listing(..)
        | Object::Expiration(_)
        | Object::EventTrigger(_)
        | Object::Policy(..) => {}
    }
    let constants = Constants { catalog, database, finder };
    for user in constants.users_of(object) {
        add(user, Edge::Normal);
    }
    out
}

fn relation_dependents(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    for sequence in catalog.sequences_owned_by(oid) {
        add(Object::Relation(sequence.oid), Edge::Auto);
    }
    for partition in catalog.partitions_of(oid) {
        add(Object::Relation(partition.oid), Edge::Auto);
    }
    for child in catalog.table(oid).into_iter().flat_map(|own| &own.inheritance.children) {
        add(Object::Relation(*child), Edge::Normal);
    }
    let users = references::holders_of(catalog, Reference::Use(oid));
    for (relation, trigger) in users.triggers() {
        if trigger.constraint.is_some_and(|own| own.referenced_table == Some(oid)) {
            add(Object::Trigger(relation, trigger.oid), Edge::Auto);
        }
    }
    let referenced = catalog.ancestors(oid).map(|own| own.oid).chain([oid]);
    for (holder, constraint, _) in referenced.flat_map(|oid| catalog.referenced_by(oid)) {
        if holder.oid != oid {
            add(Object::Constraint(holder.oid, constraint.oid), Edge::Normal);
        }
    }
    for reader in readers(catalog, oid, None) {
        add(reader, Edge::Normal);
    }
    type_users(catalog, oid, add);
    if catalog.sequence(oid).is_some() {
        for table in users.tables() {
            for column in &table.columns {
                if column.default_sequences.contains(&oid) {
                    add(Object::Default(table.oid, column.id), Edge::Normal);
                }
            }
        }
    }
}

fn index_users(catalog: &Catalog, table: Oid, index: Oid, add: &mut impl FnMut(Object, Edge)) {
    for (holder, constraint, key) in catalog.referenced_by(table) {
        if key.referenced_index == index {
            add(Object::Constraint(holder.oid, constraint.oid), Edge::Normal);
        }
    }
}

/// The definitions that rely on a key of `table`.
fn key_users(
    catalog: &Catalog,
    table: Oid,
    constraint: Oid,
    finder: Option<CallFinder>,
    add: &mut impl FnMut(Object, Edge),
) {
    let readers = readers(catalog, table, None);
    let Some(table) = catalog.table(table) else { return };
    for (holder, place, definition) in
        references::holders_of(catalog, Reference::Use(table.oid)).definitions()
    {
        let user = definition_owner(catalog, holder, place);
        if readers.contains(&user)
            && usage::constraints_used(catalog, table.database, definition, finder)
                .contains(&constraint)
        {
            add(user, Edge::Normal);
        }
    }
}

fn column_dependents(
    catalog: &Catalog,
    oid: Oid,
    id: ColumnId,
    add: &mut impl FnMut(Object, Edge),
) {
    let Some(table) = catalog.table(oid) else { return };
    for index in &table.indexes {
        let in_predicate = |sql: &BoundSql| {
            table.column(id).is_some_and(|c| mentions_column(sql, &table.name, &c.name))
        };
        let uses = index.key_columns().any(|column| column == id)
            || index.include.contains(&id)
            || index.predicate.as_ref().is_some_and(in_predicate);
        if uses {
            add(index_owner(catalog, index.oid), Edge::Auto);
        }
    }
    for constraint in &table.constraints {
        let uses = match &constraint.kind {
            // These were found by their indexes.
            ConstraintKind::PrimaryKey { .. }
            | ConstraintKind::Unique { .. }
            | ConstraintKind::Exclusion { .. } => false,
            ConstraintKind::Check(check) => check.columns.contains(&id),
            ConstraintKind::ForeignKey(key) => key.columns.contains(&id),
        };
        if uses {
            add(Object::Constraint(oid, constraint.oid), Edge::Auto);
        }
    }
    for sequence in catalog.sequences_owned_by(oid) {
        if sequence.owned_by == Some((oid, id)) {
            add(Object::Relation(sequence.oid), Edge::Auto);
        }
    }
    for (holder, constraint, key) in catalog.referenced_by(oid) {
        if key.referenced_columns.contains(&id) {
            add(Object::Constraint(holder.oid, constraint.oid), Edge::Normal);
        }
    }
    for listing in table.publishing.listings.iter().filter(|own| own.columns.contains(&id)) {
        add(Object::Listing(oid, listing.publication), Edge::Normal);
    }
    for column in &table.columns {
        if column.generated.as_ref().is_some_and(|g| g.uses.contains(&id)) {
            add(Object::Column(oid, column.id), Edge::Normal);
        }
    }
    for reader in table.column(id).into_iter().flat_map(|own| column_readers(catalog, table, own)) {
        add(reader, Edge::Normal);
    }
    for partition in catalog.partitions_of(oid) {
        add(Object::Column(partition.oid, table.column_in(id, partition)), Edge::Auto);
    }
    if table.is_partitioned_by(id) {
        add(Object::Relation(oid), Edge::Normal);
    }
}

/// The views, policies, routines, triggers and row filters whose definitions name a column.
pub(crate) fn column_readers(
    catalog: &Catalog,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Vec<Object> {
    let mut all = readers(catalog, table.oid, Some(column.id));
    let filtering =
        table.publishing.listings.iter().filter(|own| own.filter_columns.contains(&column.id));
    all.extend(filtering.map(|own| Object::Listing(table.oid, own.publication)));
    let names_it =
        |sql: &BoundSql| ["old", "new"].iter().any(|row| mentions_column(sql, row, &column.name));
    for trigger in &table.triggers {
        if trigger.update_columns.contains(&column.id) || trigger.when.iter().any(names_it) {
            all.push(Object::Trigger(table.oid, trigger.oid));
        }
    }
    all
}

/// The views, policies and routines that read a relation, or one of its columns.
fn readers(catalog: &Catalog, relation: Oid, column: Option<ColumnId>) -> Vec<Object> {
    let is_meant = |used: &Dependency| {
        used.relation == relation && column.is_none_or(|id| used.columns.contains(&id))
    };
    let users = references::holders_of(catalog, Reference::Use(relation));
    let materialized =
        users.tables().filter_map(|own| Some((own.oid, &own.materialized.as_ref()?.dependencies)));
    let views = users.views().map(|own| (own.oid, &own.dependencies)).chain(materialized);
    let views = views.filter(|(_, used)| used.iter().any(is_meant));
    let policies = users
        .tables()
        .flat_map(|table| table.row_security.policies.iter().map(move |own| (table, own)))
        .filter(|(_, own)| own.dependencies().any(is_meant));
    let routines = users
        .routines()
        .filter(|own| own.standard_body.iter().flat_map(|body| &body.dependencies).any(is_meant));
    views
        .map(|(view, _)| Object::Relation(view))
        .chain(policies.map(|(table, own)| Object::Policy(table.oid, own.oid)))
        .chain(routines.map(|own| Object::Routine(own.oid)))
        .collect()
}

/// What the partitions of `table` have cloned from its index, constraint or trigger `parent`.
fn clones(catalog: &Catalog, table: Oid, parent: Oid, add: &mut impl FnMut(Object, Edge)) {
    for partition in catalog.partitions_of(table) {
        for index in partition.indexes.iter().filter(|own| own.parent == Some(parent)) {
            add(index_owner(catalog, index.oid), Edge::Auto);
        }
        for constraint in partition.constraints.iter().filter(|own| own.parent == Some(parent)) {
            add(Object::Constraint(partition.oid, constraint.oid), Edge::Auto);
        }
        for trigger in partition.triggers.iter().filter(|own| own.parent == Some(parent)) {
            add(Object::Trigger(partition.oid, trigger.oid), Edge::Auto);
        }
    }
}

fn collation_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(own) = catalog.collation(oid) else { return };
    let (mut add, it) = (|object| add(object, Edge::Normal), Some(oid));
    for table in catalog.tables_of(own.database) {
        for column in table.columns.iter().filter(|column| column.collation == it) {
            add(match table.materialized {
                Some(_) => Object::Relation(table.oid),
                None => Object::Column(table.oid, column.id),
            });
        }
        for index in &table.indexes {
            if index.collations.iter().any(|key| key.is_declared && key.collation == it) {
                add(index_owner(catalog, index.oid));
            }
        }
        if table.partition_key_parts().iter().any(|part| part.collation == it) {
            add(Object::Relation(table.oid));
        }
    }
    for ty in catalog.types_of(own.database) {
        if ty.domain().is_some_and(|domain| domain.collation == it) {
            add(Object::Type(ty.oid));
        }
        for (at, _) in ty.attributes().iter().enumerate().filter(|(_, own)| own.collation == it) {
            add(Object::Attribute(ty.oid, at));
        }
    }
    let schema = catalog.schema_name(own.schema).unwrap_or_default();
    for (owner, place, definition) in usage::definitions_of(catalog, own.database) {
        if mentions_collation(definition.sql, schema, &own.name) {
            add(definition_owner(catalog, owner, place));
        }
    }
}

fn routine_users(
    catalog: &Catalog,
    oid: Oid,
    finder: Option<CallFinder>,
    add: &mut impl FnMut(Object, Edge),
) {
    let Some(routine) = catalog.routine(oid) else { return };
    let schema = catalog.schema_name(routine.schema).unwrap_or_default();
    for (owner, place, definition) in
        references::mentioning(catalog, routine.database, [&*routine.name]).definitions()
    {
        if mentions(definition.sql, schema, &routine.name)
            && usage::routines_called(catalog, routine.database, definition, finder).contains(&oid)
        {
            add(definition_owner(catalog, owner, place), Edge::Normal);
        }
    }
    let users = references::holders_of(catalog, Reference::Use(oid));
    for (relation, trigger) in users.triggers() {
        if trigger.function.routine() == Some(oid) {
            add(Object::Trigger(relation, trigger.oid), Edge::Normal);
        }
    }
    for trigger in
        catalog.event_triggers_of(routine.database).iter().filter(|own| own.function == oid)
    {
        add(Object::EventTrigger(trigger.oid), Edge::Normal);
    }
    for user in users.routines() {
        if user.routines_used().any(|used| used == oid) {
            add(Object::Routine(user.oid), Edge::Normal);
        }
    }
}
