//! DROP: what else goes, what refuses.
//!
//! A dependent is either *auto* (goes silently: a column's indexes, an owned sequence) or *normal*
//! (RESTRICT refuses, CASCADE drops it with a notice: a view over a table, a foreign key that
//! points at it). `dependents` knows the edges; everything else is a walk over them, as in
//! PostgreSQL's dependency.c.

pub(crate) mod objects;

use crate::dependency::{Edge, Object, dependents};
use crate::{CatalogChange, describe, extension, grant, routine, types};
use catalog::builtin::{TEMPLATE0_DATABASE, TEMPLATE1_DATABASE, class};
use catalog::types::TypeKind;
use catalog::{
    Catalog, ColumnId, CommentKey, ObjectKey, Oid, Relation, Result, Securable, TableDescriptor,
};
use core_domain::{Key, Span};
use sql_error::SqlError;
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

/// Finds what `DROP kind [IF EXISTS] [schema.]name` names; `None` after a notice.
///
/// # Errors
/// 42P01 if it is not there, 42809 if it is something else.
pub fn find_for_drop(
    change: &mut CatalogChange,
    kind: DropKind,
    schema: Option<&str>,
    name: &str,
    if_exists: bool,
) -> Result<Option<Oid>> {
    let word = kind.word();
    if let Some(schema) = schema
        && change.catalog.schema_oid(change.database, schema).is_none()
    {
        if if_exists {
            change.notice(format!("schema \"{schema}\" does not exist, skipping"));
            return Ok(None);
        }
        return Err(SqlError::no_schema(schema));
    }
    match change.catalog.resolve(change.database, &change.search_path, schema, name) {
        Some(found) if kind.fits(&found) => Ok(Some(found.oid())),
        Some(Relation::Virtual(_)) => {
            let what = format!("permission denied: \"{name}\" is a system catalog");
            Err(SqlError::new("42501", what))
        }
        Some(found) => {
            let a = if word.starts_with('i') { "an" } else { "a" };
            let what = format!("\"{}\" is not {a} {word}", found.name());
            let is = found.kind();
            let an = if is.starts_with('i') { "an" } else { "a" };
            let hint = format!("Use DROP {} to remove {an} {is}.", is.to_uppercase());
            Err(SqlError::new("42809", what).with_hint(hint))
        }
        None => {
            let full = match schema {
                Some(schema) if !if_exists => format!("{schema}.{name}"),
                _ => name.to_owned(),
            };
            if if_exists {
                change.notice(format!("{word} \"{full}\" does not exist, skipping"));
                return Ok(None);
            }
            Err(SqlError::new("42P01", format!("{word} \"{full}\" does not exist")))
        }
    }
}

/// DROP TABLE | VIEW | SEQUENCE | INDEX, several at a time.
pub fn drop_relations(
    change: &mut CatalogChange,
    oids: &[Oid],
    behavior: DropBehavior,
) -> Result<()> {
    let mut targets = Vec::new();
    for oid in oids {
        crate::extension::refuse_member(change, *oid, "drop")?;
        match change.catalog.relation_by_oid(*oid) {
            Some(Relation::Index(table, index)) => {
                if let Some(parent) = index.parent.filter(|parent| !oids.contains(parent)) {
                    return Err(describe::required_by(
                        change,
                        Object::Index(*oid),
                        Object::Index(parent),
                    ));
                }
                if let Some(constraint) = table.constraint_of_index(*oid) {
                    let table = describe::shown(change, table.schema, &table.name);
                    let what = format!(
                        "cannot drop index {} because constraint {} on table {table} requires it",
                        index.name, constraint.name
                    );
                    let hint = format!(
                        "You can drop constraint {} on table {table} instead.",
                        constraint.name
                    );
                    return Err(SqlError::new("2BP01", what).with_hint(hint));
                }
                targets.push(Object::Index(*oid));
            }
            Some(Relation::Sequence(sequence)) => {
                if let Some((table, column)) = identity_of(&change.catalog, *oid) {
                    let table = describe::shown(change, table.schema, &table.name);
                    let what = format!(
                        "cannot drop sequence {} because column {column} of table {table} \
                         requires it",
                        sequence.name
                    );
                    let hint = format!("You can drop column {column} of table {table} instead.");
                    return Err(SqlError::new("2BP01", what).with_hint(hint));
                }
                targets.push(Object::Relation(*oid));
            }
            Some(_) => targets.push(Object::Relation(*oid)),
            None => return Err(SqlError::no_relation(&oid.to_string())),
        }
    }
    drop_objects(change, &targets, behavior)
}

pub fn drop_schemas(
    change: &mut CatalogChange,
    oids: &[Oid],
    behavior: DropBehavior,
) -> Result<()> {
    let targets: Vec<Object> = oids.iter().map(|o| Object::Schema(*o)).collect();
    drop_objects(change, &targets, behavior)
}

pub fn drop_extensions(
    change: &mut CatalogChange,
    oids: &[Oid],
    behavior: DropBehavior,
) -> Result<()> {
    let targets: Vec<Object> = oids.iter().map(|o| Object::Extension(*o)).collect();
    drop_objects(change, &targets, behavior)
}

/// DROP DATABASE and all that is in it. Whether others are connected is the caller's to check.
pub fn drop_database(change: &mut CatalogChange, oid: Oid) -> Result<()> {
    let database = change.catalog.database(oid);
    let database = database.ok_or_else(|| SqlError::no_database(&oid.to_string()))?.clone();
    if database.is_template || oid == TEMPLATE0_DATABASE || oid == TEMPLATE1_DATABASE {
        return Err(SqlError::new("42809", "cannot drop a template database"));
    }
    if oid == change.database {
        return Err(SqlError::new("55006", "cannot drop the currently open database"));
    }
    let relations = (change.catalog.tables_of(oid).map(|t| t.oid))
        .chain(change.catalog.views_of(oid).map(|v| v.oid))
        .chain(change.catalog.sequences_of(oid).map(|s| s.oid));
    for relation in relations.collect::<Vec<Oid>>() {
        objects::remove_relation(change, relation);
    }
    for routine in change.catalog.routines_of(oid).map(|r| r.oid).collect::<Vec<Oid>>() {
        routine::remove_routine(change, routine);
    }
    for ty in change.catalog.types_of(oid).map(|t| t.oid).collect::<Vec<Oid>>() {
        types::remove_type(change, ty);
    }
    for own in Vec::from_iter(change.catalog.search_objects_of(oid).map(|own| own.oid)) {
        change.remove_search_object(own);
    }
    for collation in change.catalog.collations_of(oid).map(|c| c.oid).collect::<Vec<Oid>>() {
        objects::remove_collation(change, collation);
    }
    for extension in change.catalog.extensions_of(oid).map(|e| e.oid).collect::<Vec<Oid>>() {
        extension::remove_extension(change, extension);
    }
    for schema in change.catalog.schemas_of(oid).map(|s| s.oid).collect::<Vec<Oid>>() {
        change.catalog.remove_schema(schema);
        change.touched.insert(ObjectKey::Schema(schema));
        change.drop_comments(class::NAMESPACE, schema, None);
        grant::drop_acls(change, Securable::Schema(schema));
    }
    let scopes = change.catalog.settings.keys().filter(|(database, _)| *database == oid);
    for scope in scopes.copied().collect::<Vec<_>>() {
        change.catalog.settings.remove(&scope);
        change.touched.insert(ObjectKey::Setting(scope));
    }
    database
        .publications
        .iter()
        .for_each(|own| change.drop_comments(class::PUBLICATION, own.oid, None));
    for trigger in &database.event_triggers {
        change.drop_comments(class::EVENT_TRIGGER, trigger.oid, None);
    }
    change.catalog.databases.remove(&oid);
    change.touched.insert(ObjectKey::Database(oid));
    change.drop_comments(class::DATABASE, oid, None);
    grant::drop_acls(change, Securable::Database(oid));
    // One span instead of one for each table.
    let group = Key::group_start(database.group);
    change.update.dropped_spans =
        vec![Span::new(group, Key::group_start(database.group.saturating_add(1)))];
    Ok(())
}

/// DROP TYPE and DROP DOMAIN.
///
/// # Errors
/// 2BP01 for a row type, an array type, a built-in type, and one that other objects depend on.
pub fn drop_types(change: &mut CatalogChange, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
    if let Some(oid) = oids.iter().find(|oid| change.catalog.defined_type(**oid).is_none()) {
        let name = change.catalog.column_type(*oid).map_or_else(String::new, |ty| ty.name());
        let reason = match (change.catalog.relation_by_oid(*oid), name.strip_suffix("[]")) {
            (Some(relation), _) => format!("{} {name} requires it", relation.kind()),
            (None, Some(element)) => format!("type {element} requires it"),
            (None, None) => "it is required by the database system".to_owned(),
        };
        return Err(SqlError::new("2BP01", format!("cannot drop type {name} because {reason}")));
    }
    oids.iter().try_for_each(|oid| crate::extension::refuse_member(change, *oid, "drop"))?;
    let mut named = oids.iter().filter_map(|oid| change.catalog.defined_type(*oid));
    let alone = named.find_map(|ty| match &ty.kind {
        TypeKind::Multirange(range) if !oids.contains(&range.oid()) => Some((&ty.name, range)),
        _ => None,
    });
    if let Some((name, range)) = alone {
        let message = format!("cannot drop type {name} because type {range} requires it");
        return Err(SqlError::new("2BP01", message)
            .with_hint(format!("You can drop type {range} instead.")));
    }
    let targets: Vec<_> = oids.iter().map(|oid| Object::Type(*oid)).collect();
    drop_objects(change, &targets, behavior)
}

/// # Errors
/// 2BP01 if other objects depend on them.
pub fn drop_routines(
    change: &mut CatalogChange,
    oids: &[Oid],
    behavior: DropBehavior,
) -> Result<()> {
    let targets: Vec<_> = oids.iter().copied().map(Object::Routine).collect();
    drop_objects(change, &targets, behavior)
}

/// Drops the schemas, relations and routines among `objects`, and the types and extensions of `owners`, as one statement.
pub(crate) fn drop_securables(
    change: &mut CatalogChange,
    objects: &[Securable],
    owners: &[Oid],
    behavior: DropBehavior,
) -> Result<()> {
    let targets = objects.iter().filter_map(|object| match *object {
        Securable::Schema(oid) => Some(Object::Schema(oid)),
        Securable::Relation(oid) => Some(Object::Relation(oid)),
        Securable::Routine(oid) => Some(Object::Routine(oid)),
        Securable::Type(oid) => Some(Object::Type(oid)),
        Securable::Database(_) | Securable::Column(..) => None,
    });
    let types = change.catalog.types_of(change.database).filter(|ty| owners.contains(&ty.owner));
    let extensions =
        change.catalog.extensions_of(change.database).filter(|own| owners.contains(&own.owner));
    let targets = targets.chain(types.map(|ty| Object::Type(ty.oid)));
    let searching =
        change.catalog.search_objects_of(change.database).filter(|own| owners.contains(&own.owner));
    let targets = targets.chain(searching.map(|own| Object::TextSearch(own.oid)));
    let collations =
        change.catalog.collations_of(change.database).filter(|own| owners.contains(&own.owner));
    let targets = targets.chain(collations.map(|own| Object::Collation(own.oid)));
    let targets: Vec<_> = targets.chain(extensions.map(|own| Object::Extension(own.oid))).collect();
    drop_objects(change, &targets, behavior)
}

pub(crate) fn drop_objects(
    change: &mut CatalogChange,
    targets: &[Object],
    behavior: DropBehavior,
) -> Result<()> {
    let plan = plan_drop(change, targets);
    if !plan.reported.is_empty() {
        let lines = plan.reported.len();
        let list = |line: &dyn Fn(&(Object, Object)) -> String| {
            let mut text: Vec<String> = plan.reported.iter().take(REPORTED_MAX).map(line).collect();
            if lines > REPORTED_MAX {
                text.push(format!("and {} other objects", lines - REPORTED_MAX));
            }
            text.join("\n")
        };
        if behavior == DropBehavior::Restrict && !change.always_cascades {
            let what = match targets {
                [one] => format!(
                    "cannot drop {} because other objects depend on it",
                    describe::describe(change, *one)
                ),
                _ => {
                    "cannot drop desired object(s) because other objects depend on them".to_owned()
                }
            };
            let detail = list(&|(dependent, on)| {
                format!(
                    "{} depends on {}",
                    describe::describe(change, *dependent),
                    describe::describe(change, *on)
                )
            });
            let hint = "Use DROP ... CASCADE to drop the dependent objects too.";
            return Err(SqlError::new("2BP01", what).with_detail(detail).with_hint(hint));
        }
        let cascades = |(dependent, _): &(Object, Object)| {
            format!("drop cascades to {}", describe::describe(change, *dependent))
        };
        let (message, detail) = match plan.reported.as_slice() {
            [one] => (cascades(one), None),
            _ => (format!("drop cascades to {lines} other objects"), Some(list(&cascades))),
        };
        change.notices_push("00000", message, detail);
    }
    let address = |object: &Object| object.address(&change.catalog);
    change.update.drop_targets.extend(targets.iter().filter_map(address));
    change.update.cascaded.extend(plan.reported.iter().filter_map(|(own, _)| address(own)));
    // Parts of composite types and row types last, when the columns that stored them may be gone; and from the end,
    // so that positions hold.
    let (mut parts, others): (Vec<_>, Vec<_>) =
        plan.order.into_iter().partition(|object| matches!(object, Object::Attribute(..)));
    parts.sort_unstable_by(|a, b| b.cmp(a));
    for object in others.iter().chain(&parts) {
        objects::remove(change, *object)?;
    }
    others.iter().try_for_each(|object| match object {
        Object::Column(table, _) => types::refuse_if_stored(change, *table),
        _ => Ok(()),
    })
}

/// Everything that goes, dependents first, and of that what the user did not ask for, each
/// with what it depends on.
fn plan_drop(change: &CatalogChange, targets: &[Object]) -> DropPlan {
    let mut found: BTreeMap<Object, Edge> = targets.iter().map(|t| (*t, Edge::Auto)).collect();
    let mut order = targets.to_vec();
    let mut reasons: Vec<(Object, Object)> = Vec::new();
    let mut at = 0;
    while at < order.len() {
        let object = order[at];
        at += 1;
        let all = dependents(&change.catalog, change.database, object, change.call_finder);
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
        Object::Default(table, column) if found.contains_key(&Object::Column(*table, *column)) => {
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
        Object::Index(oid) => change
            .catalog
            .index(*oid)
            .is_none_or(|(table, _)| !found.contains_key(&Object::Relation(table.oid))),
        Object::Schema(_)
        | Object::Relation(_)
        | Object::Type(_)
        | Object::Collation(_)
        | Object::TextSearch(_)
        | Object::Routine(_)
        | Object::EventTrigger(_)
        | Object::Extension(_) => true,
    });
    order.reverse();
    DropPlan { order, reported: reasons }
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
