//! Catalog objects as a session sees them: their definitions, their comments, and whether its search path finds them.

use super::Facts;
use catalog::deparse::{partition, routine, statistics, trigger};
use datum::TypeContext;
use expr::session_facts::{DefinitionOf, ObjectKind, ObjectNames};
use sql_base::SqlResult;

impl Facts {
    /// `None` if the catalog has no such object, or the object has no such part.
    pub(crate) fn print_definition(
        &self,
        of: DefinitionOf,
        oid: u32,
        types: &TypeContext,
    ) -> SqlResult<Option<String>> {
        let (catalog, names) = (&*self.catalog, self.printing(types));
        let found = catalog.routine(oid).filter(|own| own.database == self.database);
        Ok(match (of, found) {
            (DefinitionOf::Trigger { pretty }, _) => {
                trigger::definition(catalog, names, oid, pretty)
            }
            (DefinitionOf::PartitionKey, _) => partition::key(catalog, names, oid),
            (DefinitionOf::PartitionConstraint, _) => {
                partition::constraint(catalog, names, oid, types)
            }
            (DefinitionOf::Statistics, _) => statistics::definition(catalog, names, oid),
            (DefinitionOf::StatisticsColumns, _) => statistics::columns(catalog, names, oid),
            (_, None) => None,
            (DefinitionOf::Routine, Some(own)) => Some(routine::definition(catalog, names, own)?),
            (DefinitionOf::Arguments { with_defaults }, Some(own)) => {
                Some(routine::arguments(catalog, names, own, with_defaults))
            }
            (DefinitionOf::ArgumentDefault(at), Some(own)) => own
                .parameters
                .get(at)
                .and_then(|own| routine::parameter_default(catalog, names, own)),
            (DefinitionOf::Result, Some(own)) => routine::result(catalog, names, own),
            (DefinitionOf::StandardBody, Some(own)) => routine::standard_body(catalog, names, own),
        })
    }

    /// `catalog` names the system relation that lists the object, or is empty.
    pub(crate) fn comment_on(&self, object: u32, catalog: &str) -> Option<String> {
        let class = match catalog {
            "" => None,
            name => Some(self.relation_oid(&format!("pg_catalog.{name}"))?),
        };
        let initial = self.catalog.initial_comment(self.database);
        let mut all = self.catalog.comments().chain(initial.iter().map(|(key, text)| (key, *text)));
        let found = all.find(|(key, _)| {
            key.object == object && key.sub == 0 && class.is_none_or(|class| class == key.class)
        });
        let of_type = || {
            use catalog::builtin::class::TYPE;
            use system_tables::type_comments::type_comments;
            type_comments()
                .find(|(oid, _)| *oid == object && class.is_none_or(|class| class == TYPE))
        };
        found.map(|(_, text)| text).or_else(|| Some(of_type()?.1)).map(str::to_owned)
    }

    /// `None` if there is no such object.
    pub(crate) fn is_on_search_path(&self, kind: ObjectKind, oid: u32) -> Option<bool> {
        match kind {
            ObjectKind::Table | ObjectKind::Sequence => {
                if self.catalog.defined_type(oid).is_some() {
                    return self.spelling().finds_type(&self.catalog, oid);
                }
                self.catalog.relation_by_oid(oid)?;
                Some(self.catalog.is_visible(self.database, &self.authority.schemas, oid))
            }
            ObjectKind::Type => self.spelling().finds_type(&self.catalog, oid),
            ObjectKind::Function | ObjectKind::Operator
                if let Some(routine) = self.catalog.routine(oid) =>
            {
                Some(self.catalog.is_routine_visible(&self.authority.schemas, routine))
            }
            // What is built in lies in pg_catalog, which is always searched.
            ObjectKind::Function => self.has_oid(kind, oid).then_some(true),
            ObjectKind::Collation => self.spelling().finds_collation(&self.catalog, oid),
            ObjectKind::Statistics => {
                let (_, object) = catalog::statistics::statistics_object(&self.catalog, oid)?;
                let path = &self.authority.schemas;
                let found = catalog::statistics::resolve_statistics(
                    &self.catalog,
                    self.database,
                    path,
                    &object.name,
                );
                Some(found.is_some_and(|(_, own)| own.oid == oid))
            }
            ObjectKind::Operator | ObjectKind::OperatorClass | ObjectKind::TextSearch => {
                (1..catalog::FIRST_NORMAL_OID).contains(&oid).then_some(true)
            }
            ObjectKind::Column
            | ObjectKind::AnyColumn
            | ObjectKind::Schema
            | ObjectKind::Database
            | ObjectKind::Language
            | ObjectKind::Tablespace
            | ObjectKind::Parameter
            | ObjectKind::Conversion => None,
        }
    }
}
