//! pg_depend, by which pg_dump orders what it writes.

use super::relations::{constrained, default_oid, rule_oid};
use super::row::Row;
use super::{VirtualContext, VirtualTable, class, types};
use crate::extension::Extension;
use crate::{Catalog, ColumnId, Oid, Securable};
use datum::defined::ARRAY_OID_OFFSET;
use datum::{ColumnType, Datum};

/// (class, object, column), what it depends on, and how.
type Depends = ((Oid, Oid, i32), (Oid, Oid, i32), u8);

pub(super) fn pg_depend(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut edges: Vec<Depends> = Vec::new();
    for stored in catalog.tables_of(context.database) {
        let column = |id: ColumnId| (class::RELATION, stored.oid, i32::from(id.0));
        for c in &stored.columns {
            for sequence in &c.default_sequences {
                let default = (class::ATTRDEF, default_oid(stored.oid, c.id), 0);
                edges.push((default, (class::RELATION, *sequence, 0), b'n'));
            }
        }
        for constraint in &stored.constraints {
            let this = (class::CONSTRAINT, constraint.oid, 0);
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
    for sequence in catalog.sequences_of(context.database) {
        let Some((owner, id)) = sequence.owned_by else { continue };
        let identity = catalog.table(owner).and_then(|t| t.column(id)?.identity);
        let how = if identity.is_some_and(|i| i.sequence == sequence.oid) { b'i' } else { b'a' };
        let on = (class::RELATION, owner, i32::from(id.0));
        edges.push(((class::RELATION, sequence.oid, 0), on, how));
    }
    let is_here = |(view, _): &(Oid, _)| {
        catalog.database_of(Securable::Relation(*view)) == Some(context.database)
    };
    for (view, dependencies) in catalog.readers().filter(is_here) {
        let rule = (class::REWRITE, rule_oid(view), 0);
        edges.push((rule, (class::RELATION, view, 0), b'i'));
        for dependency in dependencies {
            let of = dependency.relation;
            let columns = dependency.columns.iter().map(|c| i32::from(c.0));
            let columns = if dependency.columns.is_empty() { vec![0] } else { columns.collect() };
            edges.extend(columns.into_iter().map(|c| (rule, (class::RELATION, of, c), b'n')));
        }
    }
    type_edges(catalog, context.database, &mut edges);
    collation_edges(catalog, context.database, &mut edges);
    let row = |((classid, objid, objsubid), (refclass, refobj, refsub), how): Depends| {
        Row::new(table)
            .put("classid", classid)
            .put("objid", objid)
            .put("objsubid", objsubid)
            .put("refclassid", refclass)
            .put("refobjid", refobj)
            .put("refobjsubid", refsub)
            .put("deptype", how)
            .done()
    };
    edges.into_iter().map(row).collect()
}

fn type_edges(catalog: &Catalog, database: Oid, edges: &mut Vec<Depends>) {
    let (ty, relation) =
        (|oid: Oid| (class::TYPE, oid, 0), |oid: Oid, column: i32| (class::RELATION, oid, column));
    let uses = |user, used: &ColumnType| used.defined_oid().map(|_| (user, ty(used.oid()), b'n'));
    for own in catalog.types_of(database) {
        edges.push((ty(own.oid), (class::NAMESPACE, own.schema, 0), b'n'));
        edges.push((ty(own.oid + ARRAY_OID_OFFSET), ty(own.oid), b'i'));
        edges.extend(own.attributes().first().map(|_| (relation(own.oid, 0), ty(own.oid), b'i')));
        edges.extend(
            own.attributes().iter().zip(1..).filter_map(|(a, n)| uses(relation(own.oid, n), &a.ty)),
        );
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
    for table in catalog.tables_of(database) {
        edges.extend(
            table.columns.iter().filter_map(|c| uses(relation(table.oid, c.id.0.into()), &c.ty)),
        );
    }
    for view in catalog.views_of(database) {
        edges.extend(
            view.columns.iter().zip(1..).filter_map(|(c, n)| uses(relation(view.oid, n), &c.ty)),
        );
    }
    for oid in
        catalog.tables_of(database).map(|t| t.oid).chain(catalog.views_of(database).map(|v| v.oid))
    {
        edges.extend([
            (ty(oid), relation(oid, 0), b'i'),
            (ty(oid + ARRAY_OID_OFFSET), ty(oid), b'i'),
        ]);
    }
    for own in catalog.extensions_of(database) {
        let extension = (class::EXTENSION, own.oid, 0);
        edges.push((extension, (class::NAMESPACE, own.schema, 0), b'n'));
        let members = Extension::named(&own.name).into_iter().flat_map(Extension::members);
        let members =
            members.filter_map(types::by_name).flat_map(|member| [member.oid, member.array]);
        edges.extend(members.map(|oid| (ty(oid), extension, b'e')));
    }
}

fn collation_edges(catalog: &Catalog, database: Oid, edges: &mut Vec<Depends>) {
    let mut users = Vec::new();
    for own in catalog.collations_of(database) {
        edges.push(((class::COLLATION, own.oid, 0), (class::NAMESPACE, own.schema, 0), b'n'));
    }
    for table in catalog.tables_of(database) {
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
    let views = catalog.views_of(database).map(|view| (view.oid, view.columns.as_slice()));
    for (oid, columns) in
        views.chain(catalog.types_of(database).map(|ty| (ty.oid, ty.attributes())))
    {
        users
            .extend(columns.iter().zip(1..).map(|(c, n)| ((class::RELATION, oid, n), c.collation)));
    }
    users.extend(
        catalog
            .types_of(database)
            .filter_map(|ty| Some(((class::TYPE, ty.oid, 0), ty.domain()?.collation))),
    );
    for (user, collation) in users {
        let created = collation.filter(|oid| *oid >= crate::FIRST_NORMAL_OID);
        edges.extend(created.map(|oid| (user, (class::COLLATION, oid, 0), b'n')));
    }
}
