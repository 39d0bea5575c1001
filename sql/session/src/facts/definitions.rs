//! The definitions and comments of catalog objects, as a session prints them.

use super::CatalogScope;
use catalog::deparse::{self, partition, routine, statistics, trigger};
use catalog::{CommentKey, Relation};
use datum::TypeContext;
use expr::session_facts::{DefinitionOf, ObjectDefinitions, ObjectNames};
use sql_error::{SqlError, SqlResult, sqlstate};

impl CatalogScope {
    /// `None` if the catalog has no such object, or the object has no such part.
    fn print_definition(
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
}

impl ObjectDefinitions for CatalogScope {
    fn serial_sequence(&self, table: &str, column: &str) -> expr::Result<Option<String>> {
        let no_table = || {
            SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{table}\" does not exist"))
        };
        let oid = self.relation_oid(table).ok_or_else(no_table)?;
        let no_column = |relation: &str| {
            SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{column}\" of relation \"{relation}\" does not exist"),
            )
        };
        if let Some(view) = self.catalog.view(oid) {
            let is_there = view.columns.iter().any(|own| own.name == column);
            return is_there.then_some(None).ok_or_else(|| no_column(&view.name));
        }
        let table = self.catalog.table(oid).ok_or_else(no_table)?;
        let (_, found) = table.column_named(column).ok_or_else(|| no_column(&table.name))?;
        let mut owned = self.catalog.sequences_owned_by(oid);
        let sequence = owned.find(|s| s.owned_by.is_some_and(|(_, c)| c == found.id));
        Ok(sequence.map(|s| deparse::qualified(&self.catalog, s.schema, &s.name)))
    }

    fn definition(
        &self,
        of: DefinitionOf,
        oid: u32,
        types: &TypeContext,
    ) -> expr::Result<Option<String>> {
        self.print_definition(of, oid, types)
    }

    fn partition_ancestors(&self, relation: u32) -> Vec<u32> {
        system_tables::partitions::ancestors(&self.catalog, relation)
    }

    fn partitions(&self, relation: u32) -> Option<Vec<u32>> {
        system_tables::partitions::children(&self.catalog, relation)
    }

    fn index_definition(
        &self,
        index: u32,
        column: i32,
        pretty: bool,
        types: &TypeContext,
    ) -> Option<String> {
        match usize::try_from(column).ok()? {
            0 => deparse::index_definition(&self.catalog, self.printing(types), index, pretty),
            n => deparse::index_column_definition(
                &self.catalog,
                self.printing(types),
                index,
                n,
                pretty,
            ),
        }
    }

    fn constraint_definition(
        &self,
        constraint: u32,
        pretty: bool,
        types: &TypeContext,
    ) -> Option<String> {
        deparse::constraint_definition(&self.catalog, self.printing(types), constraint, pretty)
    }

    fn view_definition(&self, view: u32, pretty: bool, types: &TypeContext) -> Option<String> {
        deparse::view_definition(&self.catalog, self.printing(types), view, pretty)
    }

    fn expression(&self, stored: &str, relation: u32, pretty: bool, types: &TypeContext) -> String {
        deparse::expression(&self.catalog, self.printing(types), stored, relation, pretty)
    }

    fn object_description(&self, object: u32, catalog: &str) -> Option<String> {
        let class = match catalog {
            "" => None,
            name => Some(self.relation_oid(&format!("pg_catalog.{name}"))?),
        };
        let initial = self.catalog.initial_comment(self.database);
        let is_meant = |key: &CommentKey| {
            let key = catalog::derived_oids::shown_comment_key(*key);
            key.object == object && key.sub == 0 && class.is_none_or(|class| class == key.class)
        };
        let stored = match class {
            Some(class) => self.catalog.comments_on(class, object).find(|(key, _)| is_meant(key)),
            None => self.catalog.comments().find(|(key, _)| is_meant(key)),
        };
        let initial = initial.as_ref().map(|(key, text)| (key, *text));
        let derived =
            || catalog::derived_oids::comment_on_not_null(&self.catalog, object).or(initial);
        let found = stored.or_else(|| derived().filter(|(key, _)| is_meant(key)));
        let of_type = || {
            use catalog::builtin::class::TYPE;
            use system_tables::type_comments::type_comments;
            type_comments()
                .find(|(oid, _)| *oid == object && class.is_none_or(|class| class == TYPE))
        };
        found.map(|(_, text)| text).or_else(|| Some(of_type()?.1)).map(str::to_owned)
    }

    fn shared_object_description(&self, object: u32, catalog: &str) -> Option<String> {
        self.object_description(object, catalog)
    }

    fn column_description(&self, relation: u32, column: i32) -> Option<String> {
        const PG_CLASS: u32 = 1259;
        let key = CommentKey { class: PG_CLASS, object: relation, sub: column };
        self.catalog.comment(key).map(str::to_owned)
    }

    fn rule_definition(&self, rule: u32, types: &TypeContext) -> Option<String> {
        deparse::rule_definition(&self.catalog, self.printing(types), rule)
    }

    fn describe_object(
        &self,
        class: u32,
        object: u32,
        column: i32,
    ) -> expr::Result<Option<String>> {
        system_tables::describe_object(&self.catalog, self.spelling(), class, object, column)
    }

    fn object_acl(
        &self,
        address: (u32, u32, i32),
        version: datum::PgVersion,
    ) -> Option<datum::Datum> {
        system_tables::object_acl(&self.catalog, version, address)
    }

    fn identify_object(
        &self,
        class: u32,
        object: u32,
        column: i32,
    ) -> expr::Result<[Option<String>; 4]> {
        system_tables::identify_object(&self.catalog, self.database, class, object, column)
    }

    fn relation_filenode(&self, relation: u32) -> Option<u32> {
        match self
            .catalog
            .relation_by_oid(relation)
            .filter(|own| !system_tables::partitions::is_partitioned(own))?
        {
            Relation::Table(table) => Some(table.id.number),
            Relation::Index(..) | Relation::Sequence(_) => Some(relation),
            Relation::View(_) | Relation::Virtual(_) => None,
        }
    }

    fn write_commands(&self, relation: u32, column: Option<i16>, with_triggers: bool) -> i32 {
        catalog::view_shape::Writes::of(relation, with_triggers, &self.catalog, binder::view_shape)
            .commands(column)
    }

    fn index_column_order(&self, index: u32, column: i32) -> Option<(bool, bool)> {
        let (_, index) = self.catalog.index(index)?;
        let column = index.columns.get(usize::try_from(column).ok()?.checked_sub(1)?)?;
        Some((column.descending, column.nulls_first))
    }
}
