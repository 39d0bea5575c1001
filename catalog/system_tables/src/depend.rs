//! pg_depend, by which pg_dump orders what it writes.

use crate::constraints::constrained;
use crate::context::sought::stored;
use crate::row::Row;
use crate::{VirtualContext, partitions, triggers};
use catalog::builtin::{class, types};
use catalog::definitions::{Definition, Place};
use catalog::derived_oids::{default_oid, holders_of_derived, rule_oid};
use catalog::extension::Extension;
use catalog::index_method::operator_classes;
use catalog::snapshot::references::{self, Reference};
use catalog::sql_text::has_in_literal;
use catalog::types::TypeKind;
use catalog::{
    Catalog, ColumnId, Dependency, FIRST_NORMAL_OID, Oid, Relation, VirtualTable, usage,
};
use datum::defined::ARRAY_OID_OFFSET;
use datum::{ColumnType, Datum};
use std::collections::BTreeSet;

/// Class, object and column.
type Address = (Oid, Oid, i32);

/// An object, what it depends on, and how.
type Depends = (Address, Address, u8);

pub(crate) fn pg_depend(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut edges: Vec<Depends> = Vec::new();
    for stored in context.tables(catalog) {
        let column = |id: ColumnId| (class::RELATION, stored.oid, i32::from(id.0));
        for c in &stored.columns {
            for sequence in &c.default_sequences {
                let default = (class::ATTRDEF, default_oid(stored.oid, c.id), 0);
                edges.push((default, (class::RELATION, *sequence, 0), b'n'));
            }
        }
        for constraint in &stored.constraints {
            let this = (class::CONSTRAINT, constraint.oid, 0);
            if let Some(parent) = constraint.parent.filter(|_| constraint.index().is_some()) {
                edges.push((this, (class::CONSTRAINT, parent, 0), b'P'));
            }
            if let Some(index) = constraint.index() {
                edges.push(((class::RELATION, index, 0), this, b'i'));
            }
            edges.extend(
                constrained(stored, constraint).into_iter().map(|id| (this, column(id), b'a')),
            );
        }
        for index in &stored.indexes {
            if stored.constraint_of_index(index.oid).is_none() {
                let this = (class::RELATION, index.oid, 0);
                edges.extend(index.key_columns().map(|id| (this, column(id), b'a')));
            }
        }
    }
    foreign_key_edges(catalog, context, &mut edges);
    for sequence in context.sequences_in(catalog) {
        let Some((owner, id)) = sequence.owned_by else { continue };
        let identity = catalog.table(owner).and_then(|t| t.column(id)?.identity);
        let how = if identity.is_some_and(|i| i.sequence == sequence.oid) { b'i' } else { b'a' };
        let on = (class::RELATION, owner, i32::from(id.0));
        edges.push(((class::RELATION, sequence.oid, 0), on, how));
    }
    let materialized = context
        .tables(catalog)
        .filter_map(|own| Some((own.oid, &own.materialized.as_ref()?.dependencies)));
    for (view, dependencies) in
        context.views(catalog).map(|own| (own.oid, &own.dependencies)).chain(materialized)
    {
        let rule = (class::REWRITE, rule_oid(view), 0);
        edges.push((rule, (class::RELATION, view, 0), b'i'));
        edges.extend(dependencies.iter().flat_map(read_by).map(|read| (rule, read, b'n')));
    }
    routine_edges(catalog, context, &mut edges);
    call_edges(catalog, context, &mut edges);
    trigger_and_policy_edges(catalog, context, &mut edges);
    text_search_edges(catalog, context, &mut edges);
    partition_edges(catalog, context, &mut edges);
    type_edges(catalog, context, &mut edges);
    collation_edges(catalog, context, &mut edges);
    // Operators and casts are routines, but other catalogs list them.
    let listed_in = |class: Oid, oid: Oid| match catalog.routine(oid) {
        Some(routine) if class == class::PROC => routine.class(),
        _ => class,
    };
    let row = |((classid, objid, objsubid), (refclass, refobj, refsub), how): Depends| {
        Row::new(table)
            .put("classid", listed_in(classid, objid))
            .put("objid", objid)
            .put("objsubid", objsubid)
            .put("refclassid", listed_in(refclass, refobj))
            .put("refobjid", refobj)
            .put("refobjsubid", refsub)
            .put("deptype", how)
            .done()
    };
    edges.into_iter().map(row).collect()
}

/// The descriptors that may give rows whose `objid` is `oid`.
pub(crate) fn holders_of_object(oid: Oid, catalog: &Catalog) -> Vec<Oid> {
    let own = catalog.index(oid).map_or(oid % ARRAY_OID_OFFSET, |(table, _)| table.oid);
    references::referrers(catalog, Reference::Part(oid))
        .chain([own])
        .chain(holders_of_derived(oid, catalog))
        .collect()
}

/// The same for `refobjid`. `None` for a collation or a text search object, whose users the catalog does not index.
pub(crate) fn holders_of_dependents(
    oid: Oid,
    catalog: &Catalog,
    database: Oid,
) -> Option<Vec<Oid>> {
    if oid >= FIRST_NORMAL_OID
        && (catalog.collation(oid).is_some() || catalog.search_object(oid).is_some())
    {
        return None;
    }
    let mut found = holders_of_object(oid, catalog);
    for holder in found.clone() {
        found.extend(catalog.referenced_by(holder).map(|(table, ..)| table.oid));
        let references =
            [Reference::Use, Reference::Type, Reference::Owner].map(|kind| kind(holder));
        found.extend(references.into_iter().flat_map(|own| references::referrers(catalog, own)));
        if catalog.table(holder).is_some_and(|own| own.covers_others()) {
            found.extend(catalog.partition_tree(holder).into_iter().map(|own| own.oid));
            found.extend(catalog.descendants(holder));
        }
    }
    if catalog.defined_type(oid).is_some() {
        // A range's multirange.
        found.extend(catalog.types_of(database).map(|own| own.oid));
    }
    let relation = catalog.relation_by_oid(oid);
    let routine = catalog.routine(oid).map(|own| own.name.as_str());
    found.extend(
        references::mentioning(
            catalog,
            database,
            relation.as_ref().map(|own| own.name()).or(routine),
        )
        .oids,
    );
    Some(found)
}

/// The columns that are read, or the relation if none is.
fn read_by(dependency: &Dependency) -> impl Iterator<Item = Address> {
    let columns = dependency.columns.iter().map(|id| i32::from(id.0));
    let whole = dependency.columns.is_empty().then_some(0);
    columns.chain(whole).map(|column| (class::RELATION, dependency.relation, column))
}

/// To the referenced columns, and to the index that serves the look-ups.
fn foreign_key_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    for (constraint, key) in context.tables(catalog).flat_map(|table| table.foreign_keys()) {
        let this = (class::CONSTRAINT, constraint.oid, 0);
        let column = |id: &ColumnId| (class::RELATION, key.referenced_table, i32::from(id.0));
        edges.extend(key.referenced_columns.iter().map(|id| (this, column(id), b'n')));
        edges.push((this, (class::RELATION, key.referenced_index, 0), b'n'));
    }
}

fn routine_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    for routine in context.holders(catalog).routines() {
        let mut used = BTreeSet::from([(class::NAMESPACE, routine.schema, 0)]);
        let types = routine.types().filter(|ty| ty.defined_oid().is_some());
        used.extend(types.map(|ty| (class::TYPE, ty.oid(), 0)));
        used.retain(|(class, ..)| *class != class::NAMESPACE || routine.cast().is_none());
        used.extend(routine.routines_used().map(|oid| (class::PROC, oid, 0)));
        used.extend(
            routine.standard_body.iter().flat_map(|body| &body.dependencies).flat_map(read_by),
        );
        edges.extend(used.into_iter().map(|on| ((class::PROC, routine.oid, 0), on, b'n')));
    }
}

/// From defaults, checks, views and other stored text to the routines that they call, the keys that they rely on, and the
/// relations and text search objects that their constants name.
fn call_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    for (holder, place, definition) in context.holders(catalog).definitions() {
        let (class, caller) = match place {
            Place::Default(_) if catalog.defined_type(holder).is_some() => (class::TYPE, holder),
            Place::Default(id) | Place::Generated(id) => (class::ATTRDEF, default_oid(holder, id)),
            Place::Check(oid) => (class::CONSTRAINT, oid),
            Place::Predicate(oid) | Place::IndexKey(oid, _) => (class::RELATION, oid),
            Place::Query => (class::REWRITE, rule_oid(holder)),
            Place::When(oid) => (class::TRIGGER, oid),
            Place::Using(oid) | Place::WithCheck(oid) => (class::POLICY, oid),
            Place::RowFilter(oid) => (class::PUBLICATION, oid),
            Place::PartitionKey(_) | Place::Expiration => (class::RELATION, holder),
            Place::Parameter(_) | Place::Body => (class::PROC, holder),
        };
        let keys =
            usage::constraints_used(catalog, context.database, definition, context.call_finder);
        edges.extend(
            keys.into_iter().map(|oid| ((class, caller, 0), (class::CONSTRAINT, oid, 0), b'n')),
        );
        let named = relations_named(catalog, context, holder, place, definition);
        edges.extend(
            named.into_iter().map(|oid| ((class, caller, 0), (class::RELATION, oid, 0), b'n')),
        );
        let named = search_objects_named(catalog, context, definition);
        edges.extend(named.into_iter().map(|on| ((class, caller, 0), on, b'n')));
        // `routine_edges` has the calls of a body.
        if place == Place::Body {
            continue;
        }
        let called =
            usage::routines_called(catalog, context.database, definition, context.call_finder);
        edges.extend(
            called.into_iter().map(|oid| ((class, caller, 0), (class::PROC, oid, 0), b'n')),
        );
    }
}

/// The stored relations in a definition's `regclass` constants, except its holder and the sequences of a column's default.
fn relations_named(
    catalog: &Catalog,
    context: &VirtualContext,
    holder: Oid,
    place: Place,
    definition: Definition<'_>,
) -> Vec<Oid> {
    let column = match place {
        Place::Default(id) => catalog.table(holder).and_then(|table| table.column(id)),
        _ => None,
    };
    let sequences = column.map_or(&[][..], |own| &own.default_sequences);
    // This spares binding the default of every serial column.
    if definition.sql.matches("regclass").count() <= sequences.len() {
        return Vec::new();
    }
    let mut used = usage::objects_used(catalog, context.database, definition, context.call_finder);
    used.retain(|oid| {
        let is_stored = !matches!(catalog.relation_by_oid(*oid), None | Some(Relation::Virtual(_)));
        is_stored && *oid != holder && !sequences.contains(oid)
    });
    used
}

fn search_objects_named(
    catalog: &Catalog,
    context: &VirtualContext,
    definition: Definition<'_>,
) -> Vec<Address> {
    let mut named =
        Vec::from_iter(catalog.search_objects_of(context.database).filter(|own| {
            has_in_literal(definition.sql, catalog.schema_name(own.schema), &own.name)
        }));
    if !named.is_empty() {
        let used = usage::objects_used(catalog, context.database, definition, context.call_finder);
        named.retain(|own| used.contains(&own.oid));
    }
    named.into_iter().map(|own| (own.catalog_oid(), own.oid, 0)).collect()
}

fn trigger_and_policy_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    for (on, trigger) in triggers::all(catalog, context) {
        let (this, relation) = ((class::TRIGGER, trigger.oid, 0), (class::RELATION, on.oid(), 0));
        edges.push((this, relation, b'a'));
        edges.extend(trigger.function.routine().map(|oid| (this, (class::PROC, oid, 0), b'n')));
        edges.extend(trigger.constraint.map(|own| ((class::CONSTRAINT, own.oid, 0), this, b'i')));
        if let Some(parent) = trigger.parent {
            edges.extend([(this, (class::TRIGGER, parent, 0), b'P'), (this, relation, b'S')]);
        }
    }
    for own in catalog.event_triggers_of(context.database) {
        edges.push(((class::EVENT_TRIGGER, own.oid, 0), (class::PROC, own.function, 0), b'n'));
    }
    let policies = context
        .tables(catalog)
        .flat_map(|on| on.row_security.policies.iter().map(move |own| (on, own)));
    for (on, policy) in policies {
        let this = (class::POLICY, policy.oid, 0);
        edges.push((this, (class::RELATION, on.oid, 0), b'a'));
        edges.extend(policy.dependencies().flat_map(read_by).map(|read| (this, read, b'n')));
    }
}

fn text_search_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    for own in catalog.search_objects_of(context.database) {
        let this = (own.catalog_oid(), own.oid, 0);
        let created =
            BTreeSet::from_iter(own.dictionaries().filter(|oid| *oid >= FIRST_NORMAL_OID));
        edges.push((this, (class::NAMESPACE, own.schema, 0), b'n'));
        edges.extend(created.into_iter().map(|oid| (this, (class::TS_DICT, oid, 0), b'n')));
    }
}

fn partition_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    let whole = |oid| (class::RELATION, oid, 0);
    for relation in stored(catalog, context) {
        let inherited = catalog.table(relation.oid()).map(|own| &own.inheritance.parents);
        let inherited = inherited.into_iter().flatten();
        edges.extend(inherited.map(|parent| (whole(relation.oid()), whole(*parent), b'n')));
        let Some(parent) = partitions::parent(&relation) else { continue };
        let this = whole(relation.oid());
        match relation {
            Relation::Index(table, _) => {
                edges.extend([(this, whole(parent), b'P'), (this, whole(table.oid), b'S')])
            }
            _ => edges.push((this, whole(parent), b'a')),
        }
    }
}

fn type_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    let (ty, relation) =
        (|oid: Oid| (class::TYPE, oid, 0), |oid: Oid, column: i32| (class::RELATION, oid, column));
    let uses = |user, used: &ColumnType| used.defined_oid().map(|_| (user, ty(used.oid()), b'n'));
    for own in context.defined_types(catalog) {
        edges.push((ty(own.oid), (class::NAMESPACE, own.schema, 0), b'n'));
        edges.push((ty(own.oid + ARRAY_OID_OFFSET), ty(own.oid), b'i'));
        edges.extend(own.attributes().first().map(|_| (relation(own.oid, 0), ty(own.oid), b'i')));
        edges.extend(
            own.attributes().iter().zip(1..).filter_map(|(a, n)| uses(relation(own.oid, n), &a.ty)),
        );
        if let TypeKind::Multirange(range) = &own.kind {
            edges.push((ty(own.oid), ty(range.oid()), b'i'));
        }
        for domain in own.domain().iter() {
            edges.extend(uses(ty(own.oid), &domain.base));
            edges.extend(
                domain
                    .checks
                    .iter()
                    .map(|check| ((class::CONSTRAINT, check.oid, 0), ty(own.oid), b'a')),
            );
        }
    }
    for table in context.tables(catalog) {
        edges.extend(table.of_type.as_ref().and_then(|own| uses(relation(table.oid, 0), &own.0)));
        edges.extend(
            table.columns.iter().filter_map(|c| uses(relation(table.oid, c.id.0.into()), &c.ty)),
        );
    }
    for view in context.views(catalog) {
        edges.extend(
            view.columns.iter().zip(1..).filter_map(|(c, n)| uses(relation(view.oid, n), &c.ty)),
        );
    }
    for oid in context.tables(catalog).map(|t| t.oid).chain(context.views(catalog).map(|v| v.oid)) {
        edges.extend([
            (ty(oid), relation(oid, 0), b'i'),
            (ty(oid + ARRAY_OID_OFFSET), ty(oid), b'i'),
        ]);
    }
    for own in catalog.extensions_of(context.database) {
        let extension = (class::EXTENSION, own.oid, 0);
        edges.push((extension, (class::NAMESPACE, own.schema, 0), b'n'));
        let members = Extension::named(&own.name).into_iter().flat_map(Extension::members);
        let members =
            members.filter_map(types::by_name).flat_map(|member| [member.oid, member.array]);
        let members = members.chain(catalog.extension_domain(own));
        edges.extend(members.map(|oid| (ty(oid), extension, b'e')));
        let views = own.views(catalog).into_iter();
        edges.extend(views.map(|oid| (relation(oid, 0), extension, b'e')));
        let functions = context.functions.iter().filter(|f| f.extension == Some(own.name.as_str()));
        edges.extend(functions.map(|member| ((class::PROC, member.oid, 0), extension, b'e')));
        let classes =
            operator_classes().iter().filter(|class| class.extension == Some(own.name.as_str()));
        // Each has a family with the same OID, which pg_dump would otherwise write.
        for member in classes {
            let parts = [class::OPCLASS, class::OPFAMILY];
            edges.extend(parts.map(|class| ((class, member.oid, 0), extension, b'e')));
        }
    }
}

fn collation_edges(catalog: &Catalog, context: &VirtualContext, edges: &mut Vec<Depends>) {
    let mut users = Vec::new();
    for own in catalog.collations_of(context.database) {
        edges.push(((class::COLLATION, own.oid, 0), (class::NAMESPACE, own.schema, 0), b'n'));
    }
    for table in context.tables(catalog) {
        users.extend(
            table
                .columns
                .iter()
                .map(|c| ((class::RELATION, table.oid, c.id.0.into()), c.collation)),
        );
        for index in &table.indexes {
            users.extend(
                index.collations.iter().map(|key| ((class::RELATION, index.oid, 0), key.collation)),
            );
        }
    }
    let views = context.views(catalog).map(|view| (view.oid, view.columns.as_slice()));
    for (oid, columns) in
        views.chain(context.defined_types(catalog).map(|ty| (ty.oid, ty.attributes())))
    {
        users
            .extend(columns.iter().zip(1..).map(|(c, n)| ((class::RELATION, oid, n), c.collation)));
    }
    users.extend(
        context
            .defined_types(catalog)
            .filter_map(|ty| Some(((class::TYPE, ty.oid, 0), ty.domain()?.collation))),
    );
    for (user, collation) in users {
        let created = collation.filter(|oid| *oid >= FIRST_NORMAL_OID);
        edges.extend(created.map(|oid| (user, (class::COLLATION, oid, 0), b'n')));
    }
}
