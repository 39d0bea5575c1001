//! The standard's views of what views, routines and checks use. A role sees the uses of what it owns.
//!
//! Each row names the user and then what it uses, each by database, schema and name.

use super::schema;
use crate::VirtualContext;
use crate::row::{Rows, database};
use catalog::definitions::{Definition, Place};
use catalog::routine::RoutineDescriptor;
use catalog::{Catalog, Dependency, Oid, Relation, VirtualTable, usage};
use datum::Datum;
use std::collections::BTreeSet;

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "view_column_usage" | "view_routine_usage" => view_usage,
        "routine_column_usage"
        | "routine_routine_usage"
        | "routine_sequence_usage"
        | "routine_table_usage" => routine_usage,
        "check_constraint_routine_usage" => check_usage,
        _ => return None,
    })
}

fn view_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let (uses, mut rows) = (Uses { catalog, context }, Vec::new());
    for view in catalog.views_of(context.database) {
        let used = match table.name {
            "view_column_usage" => uses.columns(&view.dependencies),
            _ => uses.routines([view.query()]),
        };
        rows.extend(paired(&uses.name(view.schema, &view.name), used));
    }
    rows
}

fn routine_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let (uses, mut rows) = (Uses { catalog, context }, Vec::new());
    for routine in catalog.routines_of(context.database).filter(|own| !own.is_syntax()) {
        let read = routine.standard_body.as_ref().map_or(&[][..], |body| &body.dependencies);
        let texts = routine.definitions().into_iter().map(|(_, text)| text);
        let mut user = uses.specific_name(routine);
        if table.name != "routine_routine_usage" {
            user.extend(uses.name(routine.schema, &routine.name));
        }
        let used = match table.name {
            "routine_routine_usage" => uses.routines(texts),
            "routine_column_usage" => uses.columns(read),
            "routine_table_usage" => uses.relations(read, texts, is_table_or_view),
            _ => uses.relations(read, texts, |own| matches!(own, Relation::Sequence(_))),
        };
        rows.extend(paired(&user, used));
    }
    rows
}

fn check_usage(_: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let (uses, mut rows) = (Uses { catalog, context }, Vec::new());
    for (holder, place, text) in usage::definitions_of(catalog, context.database) {
        let Place::Check(oid) = place else { continue };
        let of_domain = || {
            let ty = catalog.defined_type(holder)?;
            Some(uses.name(ty.schema, &ty.domain()?.checks.iter().find(|own| own.oid == oid)?.name))
        };
        let of_table = catalog.constraint(oid).map(|(on, own)| uses.name(on.schema, &own.name));
        if let Some(user) = of_table.or_else(of_domain) {
            rows.extend(paired(&user, uses.routines([text])));
        }
    }
    rows
}

fn paired(user: &[Datum], used: Vec<Vec<Datum>>) -> impl Iterator<Item = Vec<Datum>> {
    used.into_iter().map(move |used| [user, &used].concat())
}

fn is_table_or_view(relation: &Relation<'_>) -> bool {
    match relation {
        Relation::Table(table) => table.materialized.is_none(),
        other => matches!(other, Relation::View(_)),
    }
}

/// Names the used objects that the session's role owns.
struct Uses<'a> {
    catalog: &'a Catalog,
    context: &'a VirtualContext,
}

impl Uses<'_> {
    fn columns(&self, read: &[Dependency]) -> Vec<Vec<Datum>> {
        let mut found = Vec::new();
        for used in read {
            let Some(relation) = self.owned(used.relation).filter(is_table_or_view) else {
                continue;
            };
            for (id, name) in relation.columns() {
                if used.columns.contains(&id) {
                    found.push(
                        [self.name(relation.schema(), relation.name()), vec![name.into()]].concat(),
                    );
                }
            }
        }
        found
    }

    /// Those that are read, and those that constants in `texts` name.
    fn relations<'t>(
        &self,
        read: &[Dependency],
        texts: impl Iterator<Item = Definition<'t>>,
        is_listed: fn(&Relation<'_>) -> bool,
    ) -> Vec<Vec<Datum>> {
        let Self { catalog, context } = self;
        let named = texts.flat_map(|text| {
            usage::objects_used(catalog, context.database, text, context.call_finder)
        });
        let oids = BTreeSet::from_iter(named.chain(read.iter().map(|own| own.relation)));
        let found = oids.into_iter().filter_map(|oid| self.owned(oid)).filter(is_listed);
        found.map(|own| self.name(own.schema(), own.name())).collect()
    }

    fn routines<'t>(&self, texts: impl IntoIterator<Item = Definition<'t>>) -> Vec<Vec<Datum>> {
        let Self { catalog, context } = self;
        let called = texts.into_iter().flat_map(|text| {
            usage::routines_called(catalog, context.database, text, context.call_finder)
        });
        BTreeSet::from_iter(called)
            .into_iter()
            .filter_map(|oid| catalog.routine(oid))
            .filter(|own| !own.is_syntax() && context.rights.inherits(own.owner))
            .map(|own| self.specific_name(own))
            .collect()
    }

    fn owned(&self, relation: Oid) -> Option<Relation<'_>> {
        self.catalog
            .relation_by_oid(relation)
            .filter(|own| self.context.rights.inherits(own.owner()))
    }

    fn specific_name(&self, routine: &RoutineDescriptor) -> Vec<Datum> {
        self.name(routine.schema, &format!("{}_{}", routine.name, routine.oid))
    }

    fn name(&self, of_schema: Oid, name: &str) -> Vec<Datum> {
        vec![
            database(self.catalog, self.context).into(),
            schema(self.catalog, of_schema).into(),
            name.into(),
        ]
    }
}
