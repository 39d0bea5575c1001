//! The SQL text that the catalog keeps: defaults, checks, generation expressions, index expressions and queries.
//!
//! The planner writes it with every name qualified, so it means the same under any search path. Formats 1 to 4 kept
//! it as it was typed. The catalog does not parse it; a [`Printer`] binds it and prints it for people and tools.

use crate::deparse::Names;
use crate::relation::Dependency;
use crate::table::{ColumnId, ConstraintKind, TableDescriptor};
use crate::types::{TypeDescriptor, TypeKind};
use crate::{Catalog, Oid, ViewColumn, ViewDescriptor};
use datum::ColumnType;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub struct Definition<'a> {
    pub sql: &'a str,
    pub context: Context<'a>,
}

/// What the names in a definition can refer to.
#[derive(Clone, Copy, Debug)]
pub enum Context<'a> {
    /// An expression without columns, for a value of this type.
    Default(&'a ColumnType),
    /// An expression over the row of a table, or over nothing.
    Row(Option<&'a TableDescriptor>),
    /// An expression over `VALUE`, which has this type.
    Value(&'a ColumnType),
    /// The query of a view or a materialized view.
    Query(Oid),
}

/// Prints a definition as PostgreSQL would; the flag asks for few parentheses. `None` if it does not bind.
pub type Printer = fn(&Catalog, Names<'_>, Definition<'_>, bool) -> Option<String>;

/// Which of an object's definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Place {
    Default(ColumnId),
    Generated(ColumnId),
    /// By the constraint's OID.
    Check(Oid),
    /// By the index's OID.
    Predicate(Oid),
    /// By the index's OID and the position among its expressions.
    IndexKey(Oid, usize),
    Query,
}

impl TableDescriptor {
    pub(crate) fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
        let row = |sql| Definition { sql, context: Context::Row(Some(self)) };
        let mut all = Vec::new();
        for column in &self.columns {
            let default = |sql| Definition { sql, context: Context::Default(&column.ty) };
            all.extend(
                column.default.as_deref().map(|sql| (Place::Default(column.id), default(sql))),
            );
            all.extend(column.generated.iter().map(|g| (Place::Generated(column.id), row(&g.sql))));
        }
        all.extend(self.checks().map(|(own, check)| (Place::Check(own.oid), row(&check.sql))));
        for index in &self.indexes {
            all.extend(index.predicate.iter().map(|sql| (Place::Predicate(index.oid), row(sql))));
            let keys = index.expressions.iter().enumerate();
            all.extend(keys.map(|(at, key)| (Place::IndexKey(index.oid, at), row(&key.sql))));
        }
        all.extend(self.query().map(|query| (Place::Query, query)));
        all
    }

    pub(crate) fn definition_mut(&mut self, place: Place) -> Option<&mut String> {
        match place {
            Place::Default(id) => self.columns.iter_mut().find(|c| c.id == id)?.default.as_mut(),
            Place::Generated(id) => {
                Some(&mut self.columns.iter_mut().find(|c| c.id == id)?.generated.as_mut()?.sql)
            }
            Place::Check(oid) => {
                match &mut self.constraints.iter_mut().find(|c| c.oid == oid)?.kind {
                    ConstraintKind::Check(check) => Some(&mut check.sql),
                    _ => None,
                }
            }
            Place::Predicate(oid) => {
                self.indexes.iter_mut().find(|i| i.oid == oid)?.predicate.as_mut()
            }
            Place::IndexKey(oid, at) => Some(
                &mut self.indexes.iter_mut().find(|i| i.oid == oid)?.expressions.get_mut(at)?.sql,
            ),
            Place::Query => Some(&mut self.materialized.as_mut()?.definition),
        }
    }

    /// That of a materialized view.
    pub fn query(&self) -> Option<Definition<'_>> {
        Some(Definition {
            sql: &self.materialized.as_ref()?.definition,
            context: Context::Query(self.oid),
        })
    }
}

impl ViewDescriptor {
    pub fn query(&self) -> Definition<'_> {
        Definition { sql: &self.definition, context: Context::Query(self.oid) }
    }
}

impl TypeDescriptor {
    pub(crate) fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
        let Some(domain) = self.domain() else { return Vec::new() };
        let default = domain.default.iter().map(|sql| {
            (
                Place::Default(ColumnId(0)),
                Definition { sql, context: Context::Default(&domain.base) },
            )
        });
        let checks = domain.checks.iter().map(|check| {
            let context = Context::Value(&domain.base);
            (Place::Check(check.oid), Definition { sql: &check.sql, context })
        });
        default.chain(checks).collect()
    }

    pub(crate) fn definition_mut(&mut self, place: Place) -> Option<&mut String> {
        let TypeKind::Domain(domain) = &mut self.kind else { return None };
        match place {
            Place::Check(oid) => Some(&mut domain.checks.iter_mut().find(|c| c.oid == oid)?.sql),
            _ => domain.default.as_mut(),
        }
    }
}

impl Catalog {
    /// The query of a view or a materialized view.
    pub fn query_of(&self, relation: Oid) -> Option<Definition<'_>> {
        match self.view(relation) {
            Some(view) => Some(view.query()),
            None => self.table(relation)?.query(),
        }
    }

    /// A view, or a materialized view as if it were one.
    pub fn as_view(&self, relation: Oid) -> Option<Arc<ViewDescriptor>> {
        let Some(table) = self.table(relation) else { return self.view(relation).cloned() };
        let view = table.materialized.as_ref()?;
        let columns = table.columns.iter().map(|c| ViewColumn {
            name: c.name.clone(),
            ty: c.ty.clone(),
            collation: c.collation,
        });
        Some(Arc::new(ViewDescriptor {
            oid: table.oid,
            database: table.database,
            schema: table.schema,
            name: table.name.clone(),
            owner: table.owner,
            columns: columns.collect(),
            definition: view.definition.clone(),
            search_path: view.search_path.clone(),
            dependencies: view.dependencies.clone(),
            version: table.version,
            options: Default::default(),
        }))
    }

    /// The name of a table's or view's column.
    pub fn column_name(&self, relation: Oid, ordinal: usize) -> Option<&str> {
        match self.table(relation) {
            Some(table) => Some(&table.columns.get(ordinal)?.name),
            None => Some(&self.view(relation)?.columns.get(ordinal)?.name),
        }
    }

    /// Every view and materialized view, with the relations that its query uses.
    pub fn readers(&self) -> impl Iterator<Item = (Oid, &[Dependency])> {
        let views = self.views.values().map(|view| (view.oid, view.dependencies.as_slice()));
        let tables = self.tables.values();
        views.chain(
            tables.filter_map(|t| Some((t.oid, t.materialized.as_ref()?.dependencies.as_slice()))),
        )
    }

    /// Every definition in a database, with the OID of its table, view or domain.
    pub(crate) fn definitions_of(&self, database: Oid) -> Vec<(Oid, Place, Definition<'_>)> {
        let tables = self.tables_of(database).map(|table| (table.oid, table.definitions()));
        let views =
            self.views_of(database).map(|view| (view.oid, vec![(Place::Query, view.query())]));
        let types = self.types_of(database).map(|ty| (ty.oid, ty.definitions()));
        let all = tables.chain(views).chain(types);
        all.flat_map(|(oid, own)| own.into_iter().map(move |(place, text)| (oid, place, text)))
            .collect()
    }
}
