//! What event triggers learn of a schema change: the rows of `pg_event_trigger_ddl_commands` and `pg_event_trigger_dropped_objects`.
//!
//! They follow from the plan, and from the objects that only one of the two catalogs has.

use super::SchemaChange;
use super::change::comment_key;
use catalog::builtin::class;
use catalog::derived_oids::{default_oid, rule_oid};
use catalog::event_trigger::fires_for;
use catalog::temporary::is_temporary;
use catalog::{Catalog, ObjectKey, Oid, Relation, Securable, TableDescriptor, difference};
use datum::defined::ARRAY_OID_OFFSET;
use datum::{ArrayValue, Datum, SqlType};
use executor::execution::ExecContext;
use plan::{
    AlterRelation, CommentTarget, DdlPlan, Planned, PolicyChange, RoutineChange, TriggerChange,
};
use schema_changes::text_search::SearchChange;
use schema_changes::{Address, CollationChange, PublicationChange, StatisticsChange};
use sql_base::Row;
use sql_error::SqlResult;
use std::collections::BTreeSet;
use system_tables::identify_object;

/// What one statement has done, with the elements of a CREATE SCHEMA.
#[derive(Default)]
pub struct DdlReport {
    pub commands: Vec<Row>,
    pub dropped: Vec<Row>,
}

/// The tag under which `plan` fires event triggers, if it does.
pub fn event_tag(plan: &DdlPlan, planned: &Planned) -> Option<&'static str> {
    match plan {
        DdlPlan::CreateTableAs { table, .. } if table.materialized.is_some() => {
            Some("CREATE MATERIALIZED VIEW")
        }
        DdlPlan::CreateTableAs { .. } => Some("CREATE TABLE AS"),
        DdlPlan::Comment {
            target:
                CommentTarget::Database(_) | CommentTarget::Role(_) | CommentTarget::EventTrigger(_),
            ..
        }
        | DdlPlan::GrantRole { .. } => None,
        DdlPlan::Grant { targets, .. }
            if matches!(targets[..], [(Securable::Database(_), _), ..]) =>
        {
            None
        }
        _ => Some(planned.tag.0).filter(|tag| fires_for(tag)),
    }
}

impl DdlReport {
    /// `ctx` has the catalog from before `change`.
    pub fn add(
        &mut self,
        plan: &DdlPlan,
        tag: &str,
        change: &SchemaChange,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let (before, after) = (&*ctx.catalog, &**change.catalog());
        let (mut created, mut dropped) = (Vec::new(), Vec::new());
        for key in difference::changed_objects(before, after) {
            let [old, new] = [before, after].map(|catalog| objects_in(catalog, key));
            let [was, is] = [&old, &new].map(BTreeSet::from_iter);
            created.extend(new.iter().filter(|own| !was.contains(own) && own.2 == 0));
            // A table that goes as a whole does not list its columns.
            dropped.extend(
                old.iter().filter(|own| !is.contains(own) && (own.2 == 0 || !is.is_empty())),
            );
        }
        for (address, tag) in commands(plan, tag, &created, change, before) {
            self.commands.push(command_row(address, tag, after, ctx.database)?);
        }
        self.commands.extend(privileges_row(plan, tag, before));
        let (targets, cascaded) = (&change.update.drop_targets, &change.update.cascaded);
        let [targets, cascaded] = [targets, cascaded].map(BTreeSet::from_iter);
        dropped.sort_by_key(|own: &Address| (!targets.contains(own), own.0 == class::EXTENSION));
        for address in dropped {
            let flags =
                [targets.is_empty() || targets.contains(&address), cascaded.contains(&address)];
            self.dropped.push(dropped_row(address, flags, before, ctx.database)?);
        }
        Ok(())
    }
}

/// The object of a record, and then its parts.
fn objects_in(catalog: &Catalog, key: ObjectKey) -> Vec<Address> {
    let mut all = Vec::new();
    let mut add = |class, oid| all.push((class, oid, 0));
    match key {
        ObjectKey::Database(oid) => {
            catalog.publications_of(oid).iter().for_each(|own| add(class::PUBLICATION, own.oid));
        }
        ObjectKey::Schema(oid) if catalog.schema(oid).is_some() && !is_temporary(oid) => {
            add(class::NAMESPACE, oid);
        }
        ObjectKey::Extension(oid) if catalog.extension(oid).is_some() => add(class::EXTENSION, oid),
        ObjectKey::Collation(oid) if catalog.collation(oid).is_some() => add(class::COLLATION, oid),
        ObjectKey::TextSearch(oid) if let Some(own) = catalog.search_object(oid) => {
            add(own.catalog_oid(), oid)
        }
        ObjectKey::Routine(oid) if let Some(own) = catalog.routine(oid) => add(own.class(), oid),
        ObjectKey::Sequence(oid) if catalog.sequence(oid).is_some() => add(class::RELATION, oid),
        ObjectKey::Type(oid) if let Some(own) = catalog.defined_type(oid) => {
            [oid, oid + ARRAY_OID_OFFSET].into_iter().for_each(|ty| add(class::TYPE, ty));
            let checks = own.domain().into_iter().flat_map(|domain| &domain.checks);
            checks.for_each(|check| add(class::CONSTRAINT, check.oid));
        }
        ObjectKey::Table(oid) | ObjectKey::View(oid) if catalog.relation_by_oid(oid).is_some() => {
            add(class::RELATION, oid);
            [oid, oid + ARRAY_OID_OFFSET].into_iter().for_each(|ty| add(class::TYPE, ty));
            catalog.triggers_on(oid).iter().for_each(|own| add(class::TRIGGER, own.oid));
            match catalog.table(oid) {
                Some(table) => all.extend(parts_of(table)),
                None => add(class::REWRITE, rule_oid(oid)),
            }
        }
        _ => {}
    }
    all
}

fn parts_of(table: &TableDescriptor) -> impl Iterator<Item = Address> {
    let defaults =
        table.columns.iter().filter(|own| own.default.is_some() || own.generated.is_some());
    (defaults.map(|own| (class::ATTRDEF, default_oid(table.oid, own.id))))
        .chain(table.constraints.iter().map(|own| (class::CONSTRAINT, own.oid)))
        .chain(table.indexes.iter().map(|own| (class::RELATION, own.oid)))
        .chain(table.row_security.policies.iter().map(|own| (class::POLICY, own.oid)))
        .chain(table.statistics.iter().map(|own| (class::STATISTICS, own.oid)))
        .map(|(class, oid)| (class, oid, 0))
        .chain(table.columns.iter().map(|own| (class::RELATION, table.oid, own.id.0.into())))
}

/// The commands that PostgreSQL would divide the statement into, each with its object.
fn commands<'t>(
    plan: &DdlPlan,
    tag: &'t str,
    created: &[Address],
    change: &SchemaChange,
    before: &Catalog,
) -> Vec<(Address, &'t str)> {
    let after = &**change.catalog();
    let new_relations = || {
        let relations = created.iter().filter(|own| own.0 == class::RELATION);
        relations.filter_map(|own| Some((*own, after.relation_by_oid(own.1)?)))
    };
    let sequences = |tag| {
        new_relations()
            .filter(|(_, own)| matches!(own, Relation::Sequence(_)))
            .map(move |own| (own.0, tag))
    };
    let (table, is_new) = match plan {
        DdlPlan::AlterTable { table, .. } => (*table, false),
        DdlPlan::CreateTable { .. } if let Some(table) = change.created_table() => (table, true),
        DdlPlan::Reindex { indexes, .. } => {
            return indexes.iter().map(|oid| ((class::RELATION, *oid, 0), tag)).collect();
        }
        _ => return Vec::from_iter(subject(plan, created, change, before).map(|own| (own, tag))),
    };
    let address = (class::RELATION, table, 0);
    let indexes = new_relations().filter(|(_, own)| is_new && matches!(own, Relation::Index(..)));
    let adds_keys =
        is_new && after.table(table).is_some_and(|own| own.foreign_keys().next().is_some());
    (sequences("CREATE SEQUENCE").chain([(address, tag)]))
        .chain(indexes.map(|own| (own.0, "CREATE INDEX")))
        .chain(adds_keys.then_some((address, "ALTER TABLE")))
        .chain(sequences("ALTER SEQUENCE"))
        .collect()
}

/// The object that a statement creates or alters.
fn subject(
    plan: &DdlPlan,
    created: &[Address],
    change: &SchemaChange,
    before: &Catalog,
) -> Option<Address> {
    let after = &**change.catalog();
    let (class, oid) = match plan {
        DdlPlan::Comment { target, .. } => {
            let key = catalog::derived_oids::shown_comment_key(comment_key(target));
            let routine = after.routine(key.object).filter(|_| key.class == class::PROC);
            return Some((routine.map_or(key.class, |own| own.class()), key.object, key.sub));
        }
        DdlPlan::AlterRelation { relation, action: AlterRelation::RenameColumn { to, .. } }
            if let Some((_, column)) =
                after.table(*relation).and_then(|own| own.column_named(to)) =>
        {
            return Some((class::RELATION, *relation, column.id.0.into()));
        }
        DdlPlan::AlterRelation { relation: oid, .. }
        | DdlPlan::AlterSequence { sequence: oid, .. }
        | DdlPlan::AttachIndex { parent: oid, .. }
        | DdlPlan::Refresh { table: oid, .. } => (class::RELATION, *oid),
        DdlPlan::CreateIndex { .. } => (class::RELATION, change.more.created_index?),
        DdlPlan::CreateView { view, .. } => {
            (class::RELATION, after.relation(view.schema, &view.name)?.oid())
        }
        DdlPlan::AlterSchema { schema, .. } => (class::NAMESPACE, *schema),
        DdlPlan::MoveExtension { extension, .. } => (class::EXTENSION, *extension),
        DdlPlan::AlterType { ty, .. } => (class::TYPE, *ty),
        DdlPlan::Routine(RoutineChange::Alter(oid, _)) => (after.routine(*oid)?.class(), *oid),
        DdlPlan::Routine(RoutineChange::Create { .. })
            if let Some(oid) = change.created_routine() =>
        {
            (after.routine(oid)?.class(), oid)
        }
        DdlPlan::Trigger(on, TriggerChange::Create { trigger, .. }) => (
            class::TRIGGER,
            after.triggers_on(*on).iter().find(|own| own.name == trigger.name)?.oid,
        ),
        DdlPlan::Trigger(on, TriggerChange::Rename { from, .. }) => {
            (class::TRIGGER, before.triggers_on(*on).iter().find(|own| own.name == *from)?.oid)
        }
        DdlPlan::Policy(
            on,
            PolicyChange::Alter { name, .. } | PolicyChange::Rename { from: name, .. },
        ) => {
            let mut policies = before.table(*on)?.row_security.policies.iter();
            (class::POLICY, policies.find(|own| own.name == *name)?.oid)
        }
        DdlPlan::Statistics(StatisticsChange::Alter(oid, _)) => (class::STATISTICS, *oid),
        DdlPlan::TextSearch(SearchChange::Alter(oid, _))
            if let Some(own) = after.search_object(*oid) =>
        {
            (own.catalog_oid(), *oid)
        }
        DdlPlan::Collation(
            CollationChange::Rename(oid, _)
            | CollationChange::SetSchema(oid, _)
            | CollationChange::Owner(oid, _)
            | CollationChange::RefreshVersion(oid),
        ) => (class::COLLATION, *oid),
        DdlPlan::Publication(
            PublicationChange::Objects(oid, ..)
            | PublicationChange::Options(oid, _)
            | PublicationChange::Rename(oid, _)
            | PublicationChange::Owner(oid, _),
        ) => (class::PUBLICATION, *oid),
        DdlPlan::CreateExtension { .. } => {
            return created.iter().rfind(|own| own.0 == class::EXTENSION).copied();
        }
        _ => return created.first().copied(),
    };
    Some((class, oid, 0))
}

fn command_row(
    (class, oid, column): Address,
    tag: &str,
    catalog: &Catalog,
    database: Oid,
) -> SqlResult<Row> {
    let [kind, schema, _, identity] =
        identified((class, oid, column), catalog, database)?.map(Datum::from);
    let schema = if matches!(class, class::TRIGGER | class::POLICY) { Datum::Null } else { schema };
    let address = [Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)];
    let rest = [Datum::text(tag), kind, schema, identity, Datum::Bool(false), Datum::Null];
    Ok(address.into_iter().chain(rest).collect())
}

/// GRANT and its kin name only a kind of object.
fn privileges_row(plan: &DdlPlan, tag: &str, catalog: &Catalog) -> Option<Row> {
    let kind = match plan {
        DdlPlan::DefaultPrivileges { kind, .. } => format!("{}S", kind.word().to_uppercase()),
        DdlPlan::LargeObjects(_, plan::LargeObjectChange::Grant(..)) => "LARGE OBJECT".to_owned(),
        DdlPlan::Grant { targets, .. } => match targets.first()?.0 {
            Securable::Schema(_) => "SCHEMA",
            Securable::Type(_) => "TYPE",
            Securable::Routine(_) => "FUNCTION",
            Securable::Relation(oid) if catalog.sequence(oid).is_some() => "SEQUENCE",
            _ => "TABLE",
        }
        .to_owned(),
        _ => return None,
    };
    let mut row = vec![Datum::Null; 9];
    (row[3], row[4], row[7]) = (Datum::text(tag), Datum::text(kind), Datum::Bool(false));
    Some(row)
}

/// `flags`: whether the statement has named it, and whether it went only because of CASCADE.
fn dropped_row(
    address: Address,
    flags: [bool; 2],
    catalog: &Catalog,
    database: Oid,
) -> SqlResult<Row> {
    let (class, oid, column) = address;
    let mut identified = identified(address, catalog, database)?;
    identified[2].take_if(|_| column != 0);
    let is_temporary = identified[1].as_deref() == Some("pg_temp");
    let (names, arguments) = address_of(class, identified[3].as_deref().unwrap_or_default());
    let array = |items: Vec<String>| {
        Datum::Array(
            ArrayValue::new(SqlType::Text, items.into_iter().map(Datum::text).collect()).into(),
        )
    };
    Ok(([Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)].into_iter())
        .chain([flags[0], flags[1], is_temporary].map(Datum::Bool))
        .chain(identified.map(Datum::from))
        .chain([array(names), array(arguments)])
        .collect())
}

/// As [`identify_object`], but the schema and the name have no quotes, and the temporary schema is `pg_temp`.
fn identified(
    (class, oid, column): Address,
    catalog: &Catalog,
    database: Oid,
) -> SqlResult<[Option<String>; 4]> {
    let [kind, schema, name, identity] = identify_object(catalog, database, class, oid, column)?;
    let temporary = schema.clone().filter(|own| own.starts_with("pg_temp"));
    let renamed =
        |text: String| temporary.iter().fold(text, |text, own| text.replace(own, "pg_temp"));
    let [schema, name] = [schema.map(renamed), name].map(|own| own.map(|own| unquoted(&own)));
    Ok([kind, schema, name, identity.map(renamed)])
}

/// `address_names` and `address_args` of the object with this identity.
fn address_of(class: Oid, identity: &str) -> (Vec<String>, Vec<String>) {
    let owned = |parts: Vec<&str>| {
        parts.into_iter().filter(|own| !own.is_empty()).map(str::to_owned).collect()
    };
    let path = |text: &str| Vec::from_iter(split_unquoted(text, ".").into_iter().map(unquoted));
    match (class, &split_unquoted(identity, " on ")[..], &split_unquoted(identity, "(")[..]) {
        (class::TYPE, ..) => (vec![identity.to_owned()], Vec::new()),
        (class::ATTRDEF, ..) => (path(identity.trim_start_matches("for ")), Vec::new()),
        (class::CAST, _, [_, types]) => {
            let mut source: Vec<String> =
                owned(split_unquoted(types.trim_end_matches(')'), " AS "));
            let target = source.split_off(source.len().min(1));
            (source, target)
        }
        (_, [part, whole], _) => ([path(whole), vec![unquoted(part)]].concat(), Vec::new()),
        (_, _, [name, types]) => {
            (path(name), owned(split_unquoted(types.trim_end_matches(')'), ",")))
        }
        _ => (path(identity), Vec::new()),
    }
}

/// Splits `text` at each `separator` outside double quotes.
fn split_unquoted<'t>(text: &'t str, separator: &str) -> Vec<&'t str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (at, _) in text.match_indices(separator) {
        if text[start..at].matches('"').count().is_multiple_of(2) {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

fn unquoted(name: &str) -> String {
    let inner = name.strip_prefix('"').and_then(|own| own.strip_suffix('"'));
    inner.map_or_else(|| name.to_owned(), |own| own.replace("\"\"", "\""))
}
