//! The SQL text that the catalog keeps: defaults, checks, generation expressions, index expressions and queries.
//!
//! The planner writes it with every name qualified, so it means the same under any search path. Formats 1 to 4 kept
//! it as it was typed. The catalog does not parse it; a [`Printer`](crate::deparse::Printer) binds it and prints it for people and tools.

use super::routine::RoutineDescriptor;
use super::trigger::TriggerDescriptor;
use super::types::{TypeDescriptor, TypeKind};
use crate::{BoundSql, ColumnId, ConstraintKind, Oid, TableDescriptor, ViewDescriptor};
use datum::ColumnType;

/// The overload mark in a stored call of a function that is built in, comes with an extension, or constructs a range.
pub const BUILT_IN_MARK: u64 = 0;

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
    /// An expression over the row of a table, which may have subqueries.
    Policy(&'a TableDescriptor),
    /// An expression over `old` and `new`, which are rows of this table.
    Trigger(&'a TableDescriptor),
    /// The body of a routine, in the SQL standard's form.
    Body(&'a RoutineDescriptor),
}

/// Which of an object's definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    Default(ColumnId),
    Generated(ColumnId),
    /// By the constraint's OID.
    Check(Oid),
    /// By the index's OID.
    Predicate(Oid),
    /// By the index's OID and the position among its expressions.
    IndexKey(Oid, usize),
    Query,
    /// By the trigger's OID.
    When(Oid),
    /// By the policy's OID.
    Using(Oid),
    WithCheck(Oid),
    /// By the publication's OID.
    RowFilter(Oid),
    /// By the position in the key.
    PartitionKey(usize),
    /// A default, by the parameter's position.
    Parameter(usize),
    Body,
    Expiration,
}

impl TableDescriptor {
    pub fn all_definitions(&self) -> impl Iterator<Item = Definition<'_>> {
        self.definitions().into_iter().map(|(_, definition)| definition)
    }

    pub fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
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
        for listing in &self.publishing.listings {
            all.extend(
                listing.filter.iter().map(|sql| (Place::RowFilter(listing.publication), row(sql))),
            );
        }
        for index in &self.indexes {
            all.extend(index.predicate.iter().map(|sql| (Place::Predicate(index.oid), row(sql))));
            let keys = index.expressions.iter().enumerate();
            all.extend(keys.map(|(at, key)| (Place::IndexKey(index.oid, at), row(&key.sql))));
        }
        all.extend(self.expiration().map(|sql| (Place::Expiration, row(sql))));
        all.extend(self.query().map(|query| (Place::Query, query)));
        all.extend(conditions(&self.triggers, Context::Trigger(self)));
        for policy in &self.row_security.policies {
            let text = |sql| Definition { sql, context: Context::Policy(self) };
            all.extend(policy.using.iter().map(|own| (Place::Using(policy.oid), text(&own.sql))));
            all.extend(
                policy.with_check.iter().map(|own| (Place::WithCheck(policy.oid), text(&own.sql))),
            );
        }
        for (at, part) in self.partition_key_parts().iter().enumerate() {
            all.extend(part.expression().map(|own| (Place::PartitionKey(at), row(&own.sql))));
        }
        all
    }

    pub fn definition_mut(&mut self, place: Place) -> Option<&mut BoundSql> {
        let mut policies = self.row_security.policies.iter_mut();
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
            Place::RowFilter(oid) => self
                .publishing
                .listings
                .iter_mut()
                .find(|own| own.publication == oid)?
                .filter
                .as_mut(),
            Place::Predicate(oid) => {
                self.indexes.iter_mut().find(|i| i.oid == oid)?.predicate.as_mut()
            }
            Place::IndexKey(oid, at) => Some(
                &mut self.indexes.iter_mut().find(|i| i.oid == oid)?.expressions.get_mut(at)?.sql,
            ),
            Place::Query => Some(&mut self.materialized.as_mut()?.definition),
            Place::When(oid) => self.triggers.iter_mut().find(|own| own.oid == oid)?.when.as_mut(),
            Place::Using(oid) => {
                Some(&mut policies.find(|own| own.oid == oid)?.using.as_mut()?.sql)
            }
            Place::WithCheck(oid) => {
                Some(&mut policies.find(|own| own.oid == oid)?.with_check.as_mut()?.sql)
            }
            Place::PartitionKey(at) => {
                Some(&mut self.partition_key.as_mut()?.parts.get_mut(at)?.expression_mut()?.sql)
            }
            Place::Expiration => self.options.expiration.as_mut(),
            Place::Parameter(_) | Place::Body => None,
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

    pub fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
        // On a view, only statement triggers have conditions.
        let conditions = conditions(&self.triggers, Context::Row(None));
        let defaults = self.defaults.iter().filter_map(|(id, sql)| {
            let context = Context::Default(&self.columns.get(usize::from(id.0) - 1)?.ty);
            Some((Place::Default(*id), Definition { sql, context }))
        });
        conditions.chain(defaults).chain([(Place::Query, self.query())]).collect()
    }

    pub fn definition_mut(&mut self, place: Place) -> Option<&mut BoundSql> {
        match place {
            Place::When(oid) => self.triggers.iter_mut().find(|own| own.oid == oid)?.when.as_mut(),
            Place::Default(id) => {
                Some(&mut self.defaults.iter_mut().find(|(own, _)| *own == id)?.1)
            }
            _ => Some(&mut self.definition),
        }
    }
}

fn conditions<'a>(
    triggers: &'a [TriggerDescriptor],
    context: Context<'a>,
) -> impl Iterator<Item = (Place, Definition<'a>)> {
    triggers.iter().filter_map(move |own| {
        Some((Place::When(own.oid), Definition { sql: own.when.as_ref()?, context }))
    })
}

impl RoutineDescriptor {
    pub fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
        let defaults = self.parameters.iter().enumerate().filter_map(|(at, own)| {
            let context = own.ty.concrete().map_or(Context::Row(None), Context::Default);
            Some((Place::Parameter(at), Definition { sql: own.default.as_ref()?, context }))
        });
        let body = Definition { sql: &self.body, context: Context::Body(self) };
        defaults.chain(self.standard_body.as_ref().map(|_| (Place::Body, body))).collect()
    }

    pub fn definition_mut(&mut self, place: Place) -> Option<&mut BoundSql> {
        match place {
            Place::Parameter(at) => self.parameters.get_mut(at)?.default.as_mut(),
            _ => Some(self.body.standard_mut()),
        }
    }
}

impl TypeDescriptor {
    pub fn definitions(&self) -> Vec<(Place, Definition<'_>)> {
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

    pub fn definition_mut(&mut self, place: Place) -> Option<&mut BoundSql> {
        let TypeKind::Domain(domain) = &mut self.kind else { return None };
        match place {
            Place::Check(oid) => Some(&mut domain.checks.iter_mut().find(|c| c.oid == oid)?.sql),
            _ => domain.default.as_mut(),
        }
    }
}
