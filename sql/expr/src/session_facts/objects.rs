//! What functions may ask about the objects of the catalog.

use crate::error::Result;
use datum::TypeContext;
use sql_error::SqlError;

/// Translates between names and OIDs under the search path.
pub trait ObjectNames {
    /// The schemas of the search path that exist, in order; with `pg_catalog` if implicit ones are asked for.
    fn current_schemas(&self, _include_implicit: bool) -> Vec<String> {
        vec!["public".to_owned()]
    }

    /// Its OID, or zero while the session has no temporary relations.
    fn temporary_schema(&self) -> u32 {
        0
    }

    /// Fails with 42501 if `name` is qualified by a schema that the role may not use.
    fn authorize_lookup(&self, _name: &str) -> Result<()> {
        Ok(())
    }

    /// The oid behind a possibly qualified and quoted name, as the input of `regclass` reads it.
    fn relation_oid(&self, _name: &str) -> Option<u32> {
        None
    }

    /// As `regclass` prints: quoted, qualified if not visible. `None`: no such relation.
    fn relation_name(&self, _oid: u32) -> Option<String> {
        None
    }

    fn namespace_oid(&self, _name: &str) -> Option<u32> {
        None
    }

    fn namespace_name(&self, _oid: u32) -> Option<String> {
        None
    }

    fn role_oid(&self, _name: &str) -> Option<u32> {
        None
    }

    /// `pg_get_userbyid` and `regrole`.
    fn role_name(&self, _oid: u32) -> Option<String> {
        None
    }

    /// Any type that the session's search path finds.
    fn type_oid(&self, _name: &str) -> Result<Option<u32>> {
        Ok(None)
    }

    /// Whether `name` means this routine of the catalog, although the built-in function with this OID has the same arguments.
    /// Fails with 42725 if the name is ambiguous.
    fn hides_built_in(&self, _name: &str, _routine: u32, _built_in: u32) -> Result<bool> {
        Ok(false)
    }

    /// Only of types that are in no system schema.
    fn type_name(&self, _oid: u32) -> Option<String> {
        None
    }

    /// The oid and argument types of each routine of the catalog that a possibly qualified name finds.
    fn routines_named(&self, _name: &str) -> Vec<(u32, Vec<u32>)> {
        Vec::new()
    }

    /// A routine of the catalog, as `regproc` or, with arguments, `regprocedure` prints it.
    fn routine_name(&self, _oid: u32, _with_arguments: bool) -> Option<String> {
        None
    }

    /// An operator of the catalog, as `ty` prints it: `regoper` or `regoperator`.
    fn operator_name(&self, _ty: &datum::SqlType, _oid: u32) -> Option<String> {
        None
    }

    /// As `ty`, which is `regconfig` or `regdictionary`, reads a name.
    fn search_object_oid(&self, _ty: &datum::SqlType, _name: &str) -> Option<u32> {
        None
    }

    fn search_object_name(&self, _ty: &datum::SqlType, _oid: u32) -> Option<String> {
        None
    }

    /// The text search objects that were created in the database: all, or only one.
    fn search_definitions(&self, _only: Option<u32>) -> Vec<(u32, datum::search::Definition)> {
        Vec::new()
    }

    /// `pg_table_is_visible` and its kin; `None`: no such object.
    fn is_visible(&self, _kind: ObjectKind, _oid: u32) -> Option<bool> {
        None
    }
}

/// The definitions, comments and structure of catalog objects.
pub trait ObjectDefinitions {
    /// `pg_get_serial_sequence(table, column)`: the qualified name.
    fn serial_sequence(&self, _table: &str, _column: &str) -> Result<Option<String>> {
        Err(SqlError::not_supported("pg_get_serial_sequence()"))
    }

    /// `pg_get_indexdef(oid, column, pretty)`; column 0 is the whole statement.
    fn index_definition(
        &self,
        _index: u32,
        _column: i32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> Option<String> {
        None
    }

    fn constraint_definition(
        &self,
        _constraint: u32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> Option<String> {
        None
    }

    fn view_definition(&self, _view: u32, _pretty: bool, _types: &TypeContext) -> Option<String> {
        None
    }

    fn definition(
        &self,
        _of: DefinitionOf,
        _oid: u32,
        _types: &TypeContext,
    ) -> Result<Option<String>> {
        Ok(None)
    }

    /// The table or index, its parent, and so on. Empty if it is neither partitioned nor a partition.
    fn partition_ancestors(&self, _relation: u32) -> Vec<u32> {
        Vec::new()
    }

    /// Its direct partitions; `None` if it is not partitioned.
    fn partitions(&self, _relation: u32) -> Option<Vec<u32>> {
        None
    }

    /// `pg_get_expr`.
    fn expression(
        &self,
        stored: &str,
        _relation: u32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> String {
        stored.to_owned()
    }

    /// `obj_description(oid, catalog)`; the catalog is empty when it was not given.
    fn object_description(&self, _object: u32, _catalog: &str) -> Option<String> {
        None
    }

    fn shared_object_description(&self, _object: u32, _catalog: &str) -> Option<String> {
        None
    }

    fn column_description(&self, _relation: u32, _column: i32) -> Option<String> {
        None
    }

    /// `pg_get_ruledef`.
    fn rule_definition(&self, _rule: u32, _types: &TypeContext) -> Option<String> {
        None
    }

    /// `pg_describe_object`.
    fn describe_object(&self, _class: u32, _object: u32, _column: i32) -> Result<Option<String>> {
        Err(SqlError::not_supported("pg_describe_object()"))
    }

    /// `pg_get_acl` of a class, an object and a column.
    fn object_acl(
        &self,
        _address: (u32, u32, i32),
        _version: datum::PgVersion,
    ) -> Option<datum::Datum> {
        None
    }

    /// The columns of `pg_identify_object`.
    fn identify_object(
        &self,
        _class: u32,
        _object: u32,
        _column: i32,
    ) -> Result<[Option<String>; 4]> {
        Err(SqlError::not_supported("pg_identify_object()"))
    }

    /// `pg_class.relfilenode`; `None` for a relation without storage.
    fn relation_filenode(&self, _relation: u32) -> Option<u32> {
        None
    }

    /// Which of INSERT, UPDATE and DELETE take the relation, or this column of it, in the bits of `pg_relation_is_updatable`.
    fn write_commands(&self, _relation: u32, _column: Option<i16>, _with_triggers: bool) -> i32 {
        0
    }

    /// Whether a key column of an index is descending, and whether its NULLs come first.
    fn index_column_order(&self, _index: u32, _column: i32) -> Option<(bool, bool)> {
        None
    }
}

/// What a role would be allowed to do.
pub trait PrivilegeInquiry {
    /// `row_security_active`.
    fn is_bound_by_policies(&self, _table: u32) -> bool {
        false
    }

    /// `has_*_privilege`. `user` is `None` for the current one. `None`: no object has that oid.
    fn has_privilege(
        &self,
        _kind: ObjectKind,
        _user: Option<&str>,
        _object: &ObjectName<'_>,
        _privilege: &str,
    ) -> Result<Option<bool>> {
        Err(SqlError::not_supported("asking for privileges"))
    }

    /// `pg_has_role`.
    fn has_role(
        &self,
        _user: Option<&str>,
        _role: &ObjectName<'_>,
        _privilege: &str,
    ) -> Result<bool> {
        Err(SqlError::not_supported("pg_has_role()"))
    }
}

/// Estimates of stored data.
pub trait ObjectSizes {
    /// A column of the object's row in a statistics view. `None` if it has no row there.
    fn counter(
        &self,
        _view: StatisticsView,
        _object: u32,
        _column: &str,
    ) -> Result<Option<datum::Datum>> {
        Err(SqlError::not_supported("reading statistics in this place"))
    }

    /// An estimate in bytes; `None`: no such relation.
    fn relation_size(&self, _relation: u32, _which: RelationSize) -> Result<Option<i64>> {
        Err(SqlError::not_supported("pg_relation_size()"))
    }

    fn database_size(&self, _database: &ObjectName<'_>) -> Result<Option<i64>> {
        Err(SqlError::not_supported("pg_database_size()"))
    }

    fn tablespace_size(&self, _tablespace: &ObjectName<'_>) -> Result<Option<i64>> {
        Err(SqlError::not_supported("pg_tablespace_size()"))
    }
}

/// An object, or a part of one, that a `pg_get_` function prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefinitionOf {
    Trigger {
        pretty: bool,
    },
    PartitionKey,
    PartitionConstraint,
    Statistics,
    StatisticsColumns,
    Routine,
    Arguments {
        with_defaults: bool,
    },
    /// By the parameter's position, from zero.
    ArgumentDefault(usize),
    Result,
    StandardBody,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ObjectKind {
    Table,
    Column,
    /// A table, for the privileges on any of its columns.
    AnyColumn,
    Sequence,
    Schema,
    Database,
    Function,
    Type,
    Language,
    Tablespace,
    Operator,
    OperatorClass,
    Collation,
    Conversion,
    TextSearch,
    Statistics,
    /// A setting.
    Parameter,
}

/// As the privilege functions take it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectName<'a> {
    Oid(u32),
    Name(&'a str),
    /// A column of a table, by name or number.
    Column {
        table: Option<&'a str>,
        table_oid: u32,
        column: Option<&'a str>,
        number: i16,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationSize {
    /// `pg_relation_size`: the rows of a table, or one index.
    Main,
    /// `pg_table_size`.
    Table,
    /// `pg_indexes_size`.
    Indexes,
    /// `pg_total_relation_size`.
    Total,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatisticsView {
    Tables,
    Indexes,
    Databases,
}

/// Each answer is `None` if there is no such large object.
pub trait LargeObjectInquiry {
    fn comment(&self, _oid: u32) -> Result<Option<String>> {
        Ok(None)
    }

    /// Also `None` for the default.
    fn acl(&self, _oid: u32) -> Result<Option<datum::Datum>> {
        Ok(None)
    }

    fn has_privilege(&self, _user: Option<&str>, _oid: u32, _any: &str) -> Result<Option<bool>> {
        Ok(None)
    }
}
