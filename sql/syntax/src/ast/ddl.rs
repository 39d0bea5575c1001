//! Schema statements as written.

use super::{Expr, Ident, ObjectName, Pos, Query, RoleSpec, TypeName};
use crate::schema::{
    ForeignKeyAction, ForeignKeyMatch, OnCommit, PartitionBound, PartitionStrategy, TriggerEnabled,
    TriggerSelector,
};

#[derive(Clone, Debug)]
pub struct CreateTableStmt {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub on_commit: OnCommit,
    pub unlogged: bool,
    pub elements: Vec<TableElement>,
    pub options: Vec<(String, String)>,
    pub partition_by: Option<(PartitionStrategy, Vec<IndexElement>)>,
    pub partition_of: Option<(ObjectName, PartitionBound<Expr>)>,
    pub inherits: Vec<ObjectName>,
    pub of_type: Option<ObjectName>,
}

#[derive(Clone, Debug)]
pub enum TableElement {
    Column(ColumnClause),
    /// In PARTITION OF: more constraints for a column of the parent.
    ColumnOptions(Ident, Vec<ColumnConstraint>),
    Constraint(ConstraintClause),
    /// LIKE table, with which INCLUDING words ("defaults", "indexes", ...); ALL is spelled out.
    Like {
        table: ObjectName,
        including: Vec<String>,
    },
}

#[derive(Clone, Debug)]
pub struct ColumnClause {
    pub name: Ident,
    pub ty: TypeName,
    pub collation: Option<ObjectName>,
    pub constraints: Vec<ColumnConstraint>,
}

#[derive(Clone, Debug)]
pub enum ColumnConstraint {
    /// With the constraint's name.
    NotNull {
        name: Option<Ident>,
        no_inherit: bool,
    },
    Null,
    Default(StoredText),
    Identity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    Generated {
        text: StoredText,
        is_virtual: bool,
    },
    /// PRIMARY KEY, UNIQUE, CHECK, REFERENCES.
    Table(ConstraintClause),
}

/// An expression, and how it was spelled.
#[derive(Clone, Debug)]
pub struct StoredText {
    pub expr: Expr,
    pub sql: String,
    /// Where `sql` begins.
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub struct ConstraintClause {
    pub name: Option<Ident>,
    pub kind: ConstraintClauseKind,
    pub not_valid: bool,
    pub no_inherit: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// It has a DEFERRABLE or an INITIALLY clause.
    pub states_deferral: bool,
    /// `None` without an ENFORCED clause.
    pub enforced: Option<bool>,
    /// `WITH (...)` of its index.
    pub index_options: Vec<(String, String)>,
}

#[derive(Clone, Debug)]
pub enum ConstraintClauseKind {
    PrimaryKey {
        columns: Vec<Ident>,
        include: Vec<Ident>,
    },
    Unique {
        columns: Vec<Ident>,
        include: Vec<Ident>,
        nulls_not_distinct: bool,
    },
    /// A key whose last column is WITHOUT OVERLAPS.
    TemporalKey {
        columns: Vec<Ident>,
        include: Vec<Ident>,
        primary: bool,
    },
    NotNull(Ident),
    UsingIndex {
        index: Ident,
        primary: bool,
    },
    Check(StoredText),
    Exclusion(ExclusionClause),
    ForeignKey {
        columns: Vec<Ident>,
        table: ObjectName,
        referenced: Vec<Ident>,
        on_delete: ForeignKeyAction,
        on_update: ForeignKeyAction,
        match_type: ForeignKeyMatch,
        set_on_delete: Vec<Ident>,
        has_period: bool,
    },
}

#[derive(Clone, Debug)]
pub struct ExclusionClause {
    pub method: Option<Ident>,
    /// Each with its operator.
    pub elements: Vec<(IndexElement, String)>,
    pub include: Vec<Ident>,
    pub filter: Option<StoredText>,
}

#[derive(Clone, Debug)]
pub struct CreateTableAsStmt {
    pub name: ObjectName,
    pub unlogged: bool,
    pub if_not_exists: bool,
    pub on_commit: OnCommit,
    pub columns: Vec<Ident>,
    pub options: Vec<(String, String)>,
    pub query: CreateAsSource,
    pub with_data: bool,
}

#[derive(Clone, Debug)]
pub enum CreateAsSource {
    Query(Box<Query>),
    /// The query of a materialized view, its text, and where that begins.
    Materialized(Box<Query>, (String, Pos)),
}

#[derive(Clone, Debug)]
pub struct AlterTableStmt {
    pub name: ObjectName,
    pub if_exists: bool,
    pub only: bool,
    pub actions: Vec<AlterTableAction>,
}

#[derive(Clone, Debug)]
pub enum AlterTableAction {
    AddColumn {
        column: ColumnClause,
        if_not_exists: bool,
    },
    DropColumn {
        column: Ident,
        if_exists: bool,
        cascade: bool,
    },
    AddConstraint(ConstraintClause),
    DropConstraint {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    ValidateConstraint(Ident),
    /// ALTER CONSTRAINT ... INHERIT, or NO INHERIT.
    InheritConstraint(Ident, bool),
    /// OF a type, or NOT OF.
    Of(Option<ObjectName>),
    AlterConstraint {
        name: Ident,
        /// DEFERRABLE and INITIALLY DEFERRED.
        deferral: Option<(bool, bool)>,
        enforced: Option<bool>,
    },
    RenameConstraint {
        from: Ident,
        to: Ident,
    },
    SetDefault {
        column: Ident,
        default: Option<StoredText>,
    },
    SetNotNull {
        column: Ident,
        not_null: bool,
    },
    SetType {
        column: Ident,
        ty: TypeName,
        collation: Option<ObjectName>,
        using: Option<Expr>,
    },
    AddIdentity {
        column: Ident,
        always: bool,
        options: Vec<SequenceOption>,
    },
    AlterIdentity {
        column: Ident,
        /// SET GENERATED.
        always: Option<bool>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        column: Ident,
        if_exists: bool,
    },
    SetExpression {
        column: Ident,
        text: StoredText,
    },
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    SetOptions(Vec<(String, Option<String>)>),
    /// Those of the table that are said of `column`; none for what means nothing here.
    SetColumnOptions {
        column: Ident,
        options: Vec<(String, Option<String>)>,
    },
    Owner(RoleSpec),
    EnableTriggers(TriggerSelector, TriggerEnabled),
    EnableRowSecurity(bool),
    ForceRowSecurity(bool),
    SetUnlogged(bool),
    ReplicaIdentity(crate::schema::ReplicaIdentity<String>),
    AttachPartition(ObjectName, PartitionBound<Expr>),
    DetachPartition {
        partition: ObjectName,
        concurrently: bool,
    },
    Inherit(ObjectName),
    NoInherit(ObjectName),
    /// Accepted without effect: SET STATISTICS, CLUSTER ON, SET LOGGED, ...
    Nothing,
    Unsupported(&'static str),
}

#[derive(Clone, Debug)]
pub struct CreateIndexStmt {
    pub name: Option<Ident>,
    pub table: ObjectName,
    pub only: bool,
    pub unique: bool,
    pub concurrently: bool,
    pub if_not_exists: bool,
    pub method: Option<Ident>,
    pub columns: Vec<IndexElement>,
    pub include: Vec<Ident>,
    pub nulls_not_distinct: bool,
    pub options: Vec<(String, String)>,
    pub filter: Option<StoredText>,
}

#[derive(Clone, Debug)]
pub struct IndexElement {
    pub key: StoredText,
    /// The operator class.
    pub class: Option<ObjectName>,
    pub descending: bool,
    pub nulls_first: Option<bool>,
}

#[derive(Clone, Debug)]
pub struct CreateSequenceStmt {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub options: Vec<SequenceOption>,
}

#[derive(Clone, Debug)]
pub enum SequenceOption {
    Name(ObjectName),
    As(TypeName),
    Start(i64),
    Increment(i64),
    /// `None`: NO MINVALUE.
    Min(Option<i64>),
    Max(Option<i64>),
    Cache(i64),
    Cycle(bool),
    /// `None`: NONE.
    OwnedBy(Option<ObjectName>),
    Restart(Option<i64>),
}
