//! What the binder hands over to create things. Names are already folded and truncated.

use catalog::{
    BoundSql, ColumnDescriptor, ColumnId, Dependency, ExclusionOperator, IndexColumn, Materialized,
    NotNullScope, Oid, TableDescriptor, TemporalKey, ViewColumn,
};
use datum::{ColumnType, Datum, SqlType};
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::schema::{
    ForeignKeyAction, ForeignKeyMatch, OnCommit, PartitionBound, PartitionStrategy, ViewOptions,
};

#[derive(Clone, Debug, Default)]
pub struct NewTable {
    pub schema: Oid,
    pub name: String,
    pub columns: Vec<NewColumn>,
    pub primary_key: Option<NewKeyConstraint>,
    pub uniques: Vec<NewKeyConstraint>,
    /// Besides those of keys; their `table` does not count.
    pub indexes: Vec<NewIndex>,
    pub checks: Vec<NewCheck>,
    /// Those that are table constraints.
    pub not_nulls: Vec<NewNotNull>,
    /// `columns` are then its attributes.
    pub of_type: Option<ColumnType>,
    /// `referenced_table` zero means the table being created.
    pub foreign_keys: Vec<NewForeignKey>,
    /// Without the expiry expression.
    pub options: Vec<(String, String)>,
    pub expiration: Option<BoundSql>,
    pub materialized: Option<Materialized>,
    pub on_commit: OnCommit,
    pub is_unlogged: bool,
    pub exclusions: Vec<NewExclusion>,
    pub partition_key: Option<NewPartitionKey>,
    /// The parent and the bound. `columns` are then [`NewColumn::inherited`], with the statement's options applied.
    pub partition_of: Option<(Oid, PartitionBound)>,
    /// `columns` and `checks` are only those that the statement declares.
    pub inherits: NewInheritance,
    pub likes: Vec<Like>,
}

/// What a LIKE clause copies once the new table has its columns, constraints and indexes.
#[derive(Clone, Debug)]
pub struct Like {
    pub source: Oid,
    pub has_comments: bool,
    pub has_statistics: bool,
}

#[derive(Clone, Debug, Default)]
pub struct NewInheritance {
    pub parents: Vec<Oid>,
    /// The columns with DEFAULT NULL, which overrides a parent's default.
    pub null_defaults: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct NewPartitionKey {
    pub strategy: PartitionStrategy,
    pub parts: Vec<NewIndexColumn>,
}

#[derive(Clone, Debug, Default)]
pub struct NewExclusion {
    /// Its name is also the constraint's.
    pub index: NewIndex,
    /// One for each key of the index.
    pub operators: Vec<ExclusionOperator>,
    pub temporal: Option<TemporalKey>,
    pub deferrable: bool,
    pub initially_deferred: bool,
}

#[derive(Clone, Debug)]
pub struct NewColumn {
    pub name: String,
    pub ty: ColumnType,
    pub not_null: bool,
    pub not_null_name: Option<String>,
    pub not_null_scope: NotNullScope,
    pub inherits_not_null: bool,
    /// SQL text. Sequences in `nextval('name')` are found and recorded here, not by the caller.
    pub default: Option<BoundSql>,
    /// For ADD COLUMN: what existing rows read as, if the default is a constant.
    pub missing: Option<Datum>,
    /// GENERATED ALWAYS AS (sql), and the columns that it uses.
    pub generated: Option<(BoundSql, Vec<String>)>,
    pub is_virtual: bool,
    pub auto: Option<AutoIncrement>,
    pub collation: Option<Oid>,
}

impl NewColumn {
    pub fn new(name: impl Into<String>, ty: ColumnType) -> Self {
        Self {
            name: name.into(),
            ty,
            not_null: false,
            not_null_name: None,
            not_null_scope: NotNullScope::Plain,
            inherits_not_null: false,
            is_virtual: false,
            default: None,
            missing: None,
            generated: None,
            auto: None,
            collation: None,
        }
    }

    /// The columns that a partition or a child gets from `parent`. As in PostgreSQL 15, it does not get their identity.
    pub fn inherited(parent: &TableDescriptor) -> Vec<Self> {
        let inherit = |column: &ColumnDescriptor| Self {
            not_null: parent.passes_not_null(&column.name),
            inherits_not_null: parent.passes_not_null(&column.name),
            not_null_name: (parent.not_null_of(&column.name))
                .filter(|own| own.scope != NotNullScope::NoInherit)
                .map(|own| own.name),
            is_virtual: column.is_virtual(),
            default: column.default.clone(),
            generated: column.generated.as_ref().map(|own| {
                let uses = own.uses.iter().filter_map(|id| Some(parent.column(*id)?.name.clone()));
                (own.sql.clone(), uses.collect())
            }),
            collation: column.collation,
            ..Self::new(&column.name, column.ty.clone())
        };
        parent.columns.iter().map(inherit).collect()
    }

    /// Adds a NOT NULL that the statement states, or that a key or a sequence implies.
    ///
    /// # Errors
    /// 42804 or 42601 if NO INHERIT conflicts with an inherited or an earlier one.
    pub fn declare_not_null(&mut self, name: Option<String>, no_inherit: bool) -> SqlResult<()> {
        let column = &self.name;
        if no_inherit && self.inherits_not_null {
            let message =
                format!("cannot define not-null constraint with NO INHERIT on column \"{column}\"");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        if self.not_null && no_inherit != (self.not_null_scope == NotNullScope::NoInherit) {
            return Err(SqlError::syntax(format!(
                "conflicting NO INHERIT declarations for not-null constraints on column \"{column}\""
            )));
        }
        self.not_null_name = name.or_else(|| self.declared_not_null_name().map(str::to_owned));
        self.not_null = true;
        self.not_null_scope = match (no_inherit, self.inherits_not_null) {
            (true, _) => NotNullScope::NoInherit,
            (false, true) => NotNullScope::Declared,
            (false, false) => NotNullScope::Plain,
        };
        Ok(())
    }

    /// Whether a child may give this inherited column a default, or a generation expression that is virtual or not.
    ///
    /// # Errors
    /// 42611.
    pub fn check_override(&self, has_default: bool, is_virtual: Option<bool>) -> SqlResult<()> {
        let what = match is_virtual {
            _ if self.generated.is_none() => return Ok(()),
            _ if has_default => "but specifies default",
            Some(is_virtual) if is_virtual != self.is_virtual => "of different kind",
            _ => return Ok(()),
        };
        let message = format!("column \"{}\" inherits from generated column {what}", self.name);
        Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message))
    }

    /// `None` also if the name is a parent's.
    pub(crate) fn declared_not_null_name(&self) -> Option<&str> {
        let is_declared = !self.inherits_not_null || self.not_null_scope != NotNullScope::Plain;
        self.not_null_name.as_deref().filter(|_| is_declared)
    }
}

/// `[CONSTRAINT name] NOT NULL column`.
#[derive(Clone, Debug, Default)]
pub struct NewNotNull {
    pub column: String,
    pub name: Option<String>,
    pub not_valid: bool,
    pub no_inherit: bool,
}

/// A column that owns a sequence. Both imply NOT NULL.
#[derive(Clone, Debug)]
pub enum AutoIncrement {
    /// SERIAL: a DEFAULT of nextval.
    Serial,
    Identity {
        always: bool,
        options: SequenceOptions,
    },
}

/// PRIMARY KEY or UNIQUE.
#[derive(Clone, Debug, Default)]
pub struct NewKeyConstraint {
    /// None: chosen as PostgreSQL does.
    pub name: Option<String>,
    pub columns: Vec<String>,
    pub include: Vec<String>,
    pub nulls_not_distinct: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// Of its index.
    pub options: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default)]
pub struct NewCheck {
    pub name: Option<String>,
    pub sql: BoundSql,
    /// The columns that `sql` uses.
    pub columns: Vec<String>,
    pub not_valid: bool,
    pub no_inherit: bool,
    pub not_enforced: bool,
    /// As [`CheckConstraint::is_not_null`](catalog::CheckConstraint::is_not_null).
    pub is_not_null: bool,
}

#[derive(Clone, Debug, Default)]
pub struct NewForeignKey {
    pub name: Option<String>,
    pub columns: Vec<String>,
    pub referenced_table: Oid,
    /// Empty: the referenced table's primary key.
    pub referenced_columns: Vec<String>,
    pub on_delete: ForeignKeyAction,
    pub on_update: ForeignKeyAction,
    pub match_type: ForeignKeyMatch,
    /// The list of ON DELETE SET NULL or SET DEFAULT.
    pub set_on_delete: Vec<String>,
    /// The last column of both lists is a PERIOD.
    pub has_period: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    pub not_valid: bool,
    pub not_enforced: bool,
}

#[derive(Clone, Debug, Default)]
pub struct NewIndex {
    pub table: Oid,
    pub name: Option<String>,
    pub unique: bool,
    pub nulls_not_distinct: bool,
    pub columns: Vec<NewIndexColumn>,
    pub include: Vec<String>,
    pub predicate: Option<BoundSql>,
    /// Empty: btree.
    pub method: String,
    pub options: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default)]
pub struct NewIndexColumn {
    /// Of the column, or for an expression the name to give it.
    pub name: String,
    /// SQL text, its type, and the columns that it uses.
    pub expression: Option<(BoundSql, ColumnType, Vec<String>)>,
    pub operator_class: Option<String>,
    /// If it is declared, or that of an expression; and whether it is declared.
    pub collation: Option<(Oid, bool)>,
    pub descending: bool,
    /// None: PostgreSQL's default, which is `descending`.
    pub nulls_first: Option<bool>,
}

impl NewIndexColumn {
    pub(crate) fn place(&self, column: ColumnId) -> IndexColumn {
        let nulls_first = self.nulls_first.unwrap_or(self.descending);
        IndexColumn { column, descending: self.descending, nulls_first }
    }
}

/// What is None takes PostgreSQL's default for the type and direction.
#[derive(Clone, Debug, Default)]
pub struct SequenceOptions {
    /// SEQUENCE NAME of an identity column: schema and name.
    pub name: Option<(Oid, String)>,
    pub start: Option<i64>,
    pub increment: Option<i64>,
    pub min: Option<i64>,
    pub max: Option<i64>,
    pub cache: Option<i64>,
    pub cycle: Option<bool>,
    /// NO MINVALUE and NO MAXVALUE in ALTER SEQUENCE.
    pub resets_min: bool,
    pub resets_max: bool,
}

#[derive(Clone, Debug)]
pub struct NewSequence {
    pub schema: Oid,
    pub name: String,
    /// int2, int4 or int8.
    pub ty: SqlType,
    pub options: SequenceOptions,
    /// OWNED BY table.column.
    pub owned_by: Option<(Oid, String)>,
}

#[derive(Clone, Debug)]
pub struct NewView {
    pub schema: Oid,
    pub name: String,
    pub columns: Vec<ViewColumn>,
    pub definition: BoundSql,
    pub dependencies: Vec<Dependency>,
    pub or_replace: bool,
    pub options: ViewOptions,
}
