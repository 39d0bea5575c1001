//! Schema changes, in the words of `catalog::change`: objects that must exist are resolved to OIDs,
//! objects to be created are described by the catalog's own `New...` structs.
//!
//! SQL text that the catalog keeps (defaults, checks, predicates, view bodies) has been bound once
//! here, so it is known to be right. Whoever executes the plan does so on the newest catalog, and
//! binds again if its version moved.

pub(crate) mod programs;

use super::Planned;
use catalog::extension::Extension;
use catalog::temporary::is_temporary;
use catalog::{BoundSql, Oid, Privileges, Securable};
use datum::{ColumnType, SqlType};
use programs::{AlterRoutine, PolicyChange, RoutineChange, TriggerChange};
use schema_changes::text_search::{AlterSearch, SearchChange};
use schema_changes::{
    AutoIncrement, CollationChange, Grant, NewCheck, NewColumn, NewExclusion, NewForeignKey,
    NewIndex, NewKeyConstraint, NewSequence, NewTable, NewType, NewView, SequenceOptions,
    StatisticsChange, TypeChange,
};
use syntax::options::{ObjectKind, RoleOptions, SettingValue};
use syntax::schema::{PartitionBound, SecurableKind, TriggerEnabled, TriggerSelector};

#[derive(Clone, Debug)]
pub enum DdlPlan {
    CreateDatabase {
        name: String,
        owner: Option<Oid>,
        connection_limit: Option<i32>,
        is_template: Option<bool>,
        allow_connections: Option<bool>,
        locale: Option<catalog::collation::Locale>,
        /// The database to copy, if it has contents.
        template: Option<Oid>,
        /// The time at which it is copied, if that is not now.
        as_of: Option<std::sync::Arc<str>>,
    },
    Undrop(schema_changes::restore::Selection),
    /// Takes back the last TRUNCATE of this table.
    Untruncate(Oid),
    /// `database` is `None` after IF EXISTS found nothing.
    DropDatabase {
        name: String,
        if_exists: bool,
        force: bool,
    },
    AlterDatabase {
        database: Oid,
        action: AlterDatabase,
    },
    CreateSchema {
        name: String,
        if_not_exists: bool,
        owner: Option<Oid>,
        /// Objects to create in it, to be bound with the new schema first in the search path.
        elements: Vec<syntax::Statement>,
    },
    AlterSchema {
        schema: Oid,
        action: AlterSchema,
    },
    CreateTable {
        table: NewTable,
        if_not_exists: bool,
        /// The parent, and the bound that the executor evaluates.
        partition_of: Option<(Oid, PartitionBound<expr::Expr>)>,
    },
    /// CREATE TABLE AS, SELECT INTO. The table's columns are the query's.
    CreateTableAs {
        /// Under EXPLAIN ANALYZE.
        explain: Option<super::ExplainOptions>,
        table: NewTable,
        if_not_exists: bool,
        query: Box<Planned>,
        with_data: bool,
    },
    /// In order.
    AlterTable {
        table: Oid,
        actions: Vec<AlterTable>,
        only: bool,
    },
    CreateIndex {
        index: NewIndex,
        only: bool,
        if_not_exists: bool,
        concurrently: bool,
    },
    CreateSequence {
        sequence: NewSequence,
        if_not_exists: bool,
    },
    AlterSequence {
        sequence: Oid,
        change: AlterSequence,
    },
    CreateView {
        view: NewView,
        /// It is temporary only because it reads temporary relations.
        becomes_temporary: bool,
    },
    /// REFRESH MATERIALIZED VIEW; without a query WITH NO DATA.
    Refresh {
        table: Oid,
        concurrently: bool,
        query: Option<Box<Planned>>,
    },
    Routine(RoutineChange),
    /// On this table or view.
    Trigger(Oid, TriggerChange),
    Policy(Oid, PolicyChange),
    Statistics(StatisticsChange),
    Publication(schema_changes::PublicationChange),
    EventTrigger(schema_changes::event_trigger::EventTriggerChange),
    AttachIndex {
        parent: Oid,
        index: Oid,
    },
    CreateType(NewType),
    AlterType {
        /// With CASCADE: the actions of an ALTER TABLE that make a typed table follow.
        for_tables: Option<String>,
        ty: Oid,
        changes: Vec<TypeChange>,
    },
    /// `missing` has a message for each that IF EXISTS did not find.
    DropTypes {
        types: Vec<Oid>,
        missing: Vec<String>,
        cascade: bool,
    },
    Collation(CollationChange),
    TextSearch(SearchChange),
    CreateExtension {
        views: Vec<NewView>,
        extension: &'static Extension,
        schema: Oid,
    },
    MoveExtension {
        extension: Oid,
        schema: Oid,
    },
    DropExtensions {
        extensions: Vec<Oid>,
        missing: Vec<String>,
        cascade: bool,
    },
    /// ALTER TABLE/INDEX/VIEW/SEQUENCE ... RENAME TO, SET SCHEMA, OWNER TO.
    AlterRelation {
        relation: Oid,
        action: AlterRelation,
    },
    CreateRole {
        name: String,
        options: RoleOptions,
        member_of: Vec<Oid>,
        members: Vec<Oid>,
        admins: Vec<Oid>,
        /// It gets the ADMIN OPTION, without which it could not manage the new role.
        creator: Option<Oid>,
    },
    AlterRole {
        role: Oid,
        options: RoleOptions,
    },
    RenameRole {
        role: Oid,
        name: String,
    },
    DropRoles {
        roles: Vec<Oid>,
        missing: Vec<String>,
    },
    GrantRole {
        roles: Vec<Oid>,
        to: Vec<Oid>,
        options: syntax::schema::MembershipOptions,
        /// GRANTED BY.
        grantor: Option<Oid>,
        revoke: bool,
        cascade: bool,
    },
    /// ALTER ROLE/DATABASE ... SET/RESET. `role` 0: every one; `database` 0: every one.
    /// `setting` `None`: RESET ALL.
    AlterSettings {
        role: Oid,
        database: Oid,
        setting: Option<String>,
        value: SettingValue,
    },
    /// Each object with its privileges; `None` is ALL.
    Grant {
        grant: Grant,
        targets: Vec<(Securable, Option<Privileges>)>,
    },
    /// No roles: the current one. No schemas: the whole database.
    DefaultPrivileges {
        grant: Grant,
        kind: SecurableKind,
        privileges: Privileges,
        roles: Vec<Oid>,
        schemas: Vec<Oid>,
    },
    LargeObjects(Vec<Oid>, LargeObjectChange),
    ReassignOwned {
        roles: Vec<Oid>,
        to: Oid,
    },
    DropOwned {
        roles: Vec<Oid>,
        cascade: bool,
    },
    /// Existing objects only; those that IF EXISTS found missing are told as notices
    /// (`table "x" does not exist, skipping`).
    Drop {
        kind: ObjectKind,
        objects: Vec<Oid>,
        missing: Vec<String>,
        cascade: bool,
        /// Only for a single index.
        concurrently: bool,
    },
    /// `UPDATE pg_constraint SET convalidated = false`. The filter is over a row of that table.
    InvalidateConstraints {
        catalog: crate::rel::VirtualTableRef,
        filter: Option<expr::Expr>,
    },
    Reindex {
        concurrently: bool,
        /// What the statement names.
        object: catalog::Securable,
        indexes: Vec<Oid>,
        /// They are compared with their tables instead.
        only_checks: bool,
    },
    Truncate {
        tables: Vec<Oid>,
        /// Of those without ONLY. They need no privilege.
        descendants: Vec<Oid>,
        restart_identity: bool,
        cascade: bool,
    },
    Comment {
        target: CommentTarget,
        text: Option<String>,
    },
    /// An IF [NOT] EXISTS that found nothing to do: the notice to give.
    Skip {
        notice: String,
    },
}

impl DdlPlan {
    /// The query whose rows it stores.
    pub fn query(&self) -> Option<&Planned> {
        match self {
            Self::CreateTableAs { query, with_data: true, .. }
            | Self::Refresh { query: Some(query), .. } => Some(query),
            _ => None,
        }
    }

    /// The database whose contents it copies.
    pub fn template(&self) -> Option<Oid> {
        match self {
            Self::CreateDatabase { template, .. } => *template,
            _ => None,
        }
    }

    /// Whether it changes temporary objects only, or nothing. It then needs no schema lock.
    pub fn is_local(&self) -> bool {
        let all = |oids: &[Oid]| oids.iter().copied().all(is_temporary);
        match self {
            Self::CreateTable { table, .. } | Self::CreateTableAs { table, .. } => {
                is_temporary(table.schema)
            }
            Self::CreateSequence { sequence, .. } => is_temporary(sequence.schema),
            Self::CreateView { view, .. } => is_temporary(view.schema),
            Self::CreateIndex { index, .. } => is_temporary(index.table),
            Self::Routine(RoutineChange::Create { routine, .. }) => routine.belongs_to_session(),
            Self::Routine(RoutineChange::Drop { routines, .. }) => all(routines),
            Self::AlterTable { table: oid, .. }
            | Self::Routine(RoutineChange::Alter(oid, _))
            | Self::Trigger(oid, _)
            | Self::Policy(oid, _)
            | Self::AttachIndex { parent: oid, .. }
            | Self::AlterSequence { sequence: oid, .. }
            | Self::AlterRelation { relation: oid, .. }
            | Self::Comment {
                target:
                    CommentTarget::Relation(oid)
                    | CommentTarget::Column { relation: oid, .. }
                    | CommentTarget::Constraint(oid)
                    | CommentTarget::Routine(oid)
                    | CommentTarget::Trigger { relation: oid, .. }
                    | CommentTarget::NotNull { table: oid, .. }
                    | CommentTarget::Policy { table: oid, .. },
                ..
            } => is_temporary(*oid),
            Self::Drop { kind, objects, .. } => *kind != ObjectKind::Schema && all(objects),
            Self::Truncate { tables, .. } => all(tables),
            Self::Reindex { object: catalog::Securable::Relation(oid), .. } => is_temporary(*oid),
            Self::Statistics(change) => change.is_local(),
            _ => false,
        }
    }

    /// Whether statements of its kind can put off their table locks.
    pub fn can_be_online(&self) -> bool {
        !self.is_local()
            && matches!(
                self,
                Self::AlterTable { .. }
                    | Self::CreateIndex { .. }
                    | Self::AttachIndex { .. }
                    | Self::Reindex { only_checks: false, .. }
                    | Self::Refresh { .. }
                    | Self::CreateTable { .. }
                    | Self::Drop { .. }
                    | Self::AlterRelation { .. }
                    | Self::Trigger(..)
                    | Self::Policy(..)
                    | Self::AlterType { .. }
                    | Self::AlterSequence { .. }
                    | Self::CreateSequence { .. }
                    | Self::Comment { .. }
                    | Self::Statistics(_)
                    | Self::Skip { .. }
            )
    }

    /// Whether it says CONCURRENTLY, and so is online whatever the session's settings say.
    pub fn asks_to_be_online(&self) -> bool {
        self.is_concurrent()
            || matches!(
                self,
                Self::Reindex { concurrently: true, .. } | Self::Refresh { concurrently: true, .. }
            )
    }

    /// Whether it is CREATE INDEX CONCURRENTLY or DROP INDEX CONCURRENTLY.
    pub fn is_concurrent(&self) -> bool {
        matches!(
            self,
            Self::CreateIndex { concurrently: true, .. } | Self::Drop { concurrently: true, .. }
        )
    }

    /// Whether stored SQL text may name what it renames or moves.
    pub fn affects_definitions(&self) -> bool {
        match self {
            Self::AlterRelation { action, .. } => !matches!(
                action,
                AlterRelation::Owner(_)
                    | AlterRelation::ViewOptions(_)
                    | AlterRelation::ViewDefault(..)
                    | AlterRelation::IndexOptions(_)
            ),
            Self::AlterSchema { action, .. } => matches!(action, AlterSchema::Rename(_)),
            Self::AlterType { changes, .. } => changes.iter().any(TypeChange::affects_definitions),
            Self::Routine(RoutineChange::Alter(_, action)) => {
                matches!(action, AlterRoutine::Rename(_) | AlterRoutine::SetSchema(_))
            }
            Self::Collation(change) => {
                matches!(change, CollationChange::Rename(..) | CollationChange::SetSchema(..))
            }
            Self::TextSearch(SearchChange::Alter(_, action)) => {
                matches!(action, AlterSearch::Rename(_) | AlterSearch::SetSchema(_))
            }
            Self::MoveExtension { .. } => true,
            _ => false,
        }
    }
}

/// Its owner is not in the catalog, so the executor checks the privileges.
#[derive(Clone, Debug)]
pub enum LargeObjectChange {
    Owner(Oid),
    Comment(Option<String>),
    /// `None` is ALL PRIVILEGES.
    Grant(schema_changes::Grant, Option<catalog::Privileges>),
}

#[derive(Clone, Debug)]
pub enum AlterDatabase {
    Rename(String),
    Owner(Oid),
    ConnectionLimit(i32),
    IsTemplate(bool),
    AllowConnections(bool),
}

#[derive(Clone, Debug)]
pub enum AlterSchema {
    Rename(String),
    Owner(Oid),
}

#[derive(Clone, Debug)]
pub enum AlterRelation {
    Rename(String),
    RenameColumn {
        /// ONLY.
        only: bool,
        from: String,
        to: String,
    },
    SetSchema(Oid),
    ViewOptions(syntax::schema::ViewOptions),
    /// `None`: DROP DEFAULT.
    ViewDefault(catalog::ColumnId, Option<BoundSql>),
    /// `None` resets an option.
    IndexOptions(Vec<(String, Option<String>)>),
    Owner(Oid),
}

#[derive(Clone, Debug)]
pub enum AlterTable {
    AddColumn {
        column: NewColumn,
        constraints: Vec<NewConstraint>,
        if_not_exists: bool,
    },
    DropColumn {
        column: String,
        if_exists: bool,
        cascade: bool,
    },
    AddConstraint(NewConstraint),
    DropConstraint {
        name: String,
        if_exists: bool,
        cascade: bool,
    },
    ValidateConstraint(String),
    /// ALTER CONSTRAINT ... INHERIT, or NO INHERIT.
    InheritConstraint(String, bool),
    /// OF a type, or NOT OF.
    Of(Option<ColumnType>),
    AlterConstraint {
        name: String,
        /// DEFERRABLE and INITIALLY DEFERRED.
        deferral: Option<(bool, bool)>,
        enforced: Option<bool>,
    },
    RenameConstraint {
        from: String,
        to: String,
    },
    /// `None`: DROP DEFAULT. SQL text.
    SetDefault {
        column: String,
        default: Option<BoundSql>,
    },
    SetNotNull {
        column: String,
        not_null: bool,
    },
    /// `using` gives the new value over the old row (by ordinal), cast to `ty`.
    SetType {
        column: String,
        ty: ColumnType,
        collation: Option<Oid>,
        using: expr::Expr,
        explicit_using: bool,
    },
    AddIdentity {
        column: String,
        auto: AutoIncrement,
    },
    AlterIdentity {
        column: String,
        /// SET GENERATED.
        always: Option<bool>,
        /// RESTART and the options of its sequence.
        change: Option<AlterSequence>,
    },
    DropIdentity {
        column: String,
        if_exists: bool,
    },
    /// SQL text, and the columns that it reads.
    SetExpression {
        column: String,
        sql: BoundSql,
        uses: Vec<String>,
    },
    DropExpression {
        column: String,
    },
    /// `None` resets an option.
    SetOptions {
        plain: Vec<(String, Option<String>)>,
        /// Present if the statement sets or resets the expiry expression.
        expiration: Option<Option<BoundSql>>,
    },
    EnableTriggers(TriggerSelector, TriggerEnabled),
    EnableRowSecurity(bool),
    ForceRowSecurity(bool),
    SetUnlogged(bool),
    ReplicaIdentity(syntax::schema::ReplicaIdentity<String>),
    AttachPartition(Oid, PartitionBound<expr::Expr>),
    DetachPartition(Oid),
    /// These two name the parent.
    Inherit(Oid),
    NoInherit(Oid),
    Owner(Oid),
}

impl AlterTable {
    /// Whether it may also change the tables that inherit from its own.
    pub fn reaches_descendants(&self) -> bool {
        match self {
            Self::AddConstraint(NewConstraint::Check(check)) => !check.no_inherit,
            Self::AddConstraint(NewConstraint::UsingIndex { primary, .. }) => *primary,
            Self::AddConstraint(NewConstraint::Exclusion(own)) => {
                own.temporal == Some(catalog::TemporalKey::Primary)
            }
            _ => matches!(
                self,
                Self::AddColumn { .. }
                    | Self::DropColumn { .. }
                    | Self::AddConstraint(NewConstraint::PrimaryKey(_) | NewConstraint::NotNull(_))
                    | Self::SetExpression { .. }
                    | Self::DropConstraint { .. }
                    | Self::InheritConstraint(..)
                    | Self::ValidateConstraint(_)
                    | Self::RenameConstraint { .. }
                    | Self::SetDefault { .. }
                    | Self::SetNotNull { .. }
                    | Self::SetType { .. }
                    | Self::DropExpression { .. }
            ),
        }
    }
}

/// A constraint to add, named or not.
#[derive(Clone, Debug)]
pub enum NewConstraint {
    PrimaryKey(NewKeyConstraint),
    Unique(NewKeyConstraint),
    /// PRIMARY KEY / UNIQUE USING INDEX.
    UsingIndex {
        /// Its columns are those of the index.
        key: NewKeyConstraint,
        index: Oid,
        primary: bool,
    },
    Check(NewCheck),
    NotNull(schema_changes::NewNotNull),
    Exclusion(NewExclusion),
    ForeignKey(NewForeignKey),
}

/// `None` where ALTER SEQUENCE is silent.
#[derive(Clone, Debug, Default)]
pub struct AlterSequence {
    pub ty: Option<SqlType>,
    pub options: SequenceOptions,
    /// `Some(None)`: OWNED BY NONE; else table and column.
    pub owned_by: Option<Option<(Oid, String)>>,
    /// `Some(None)`: at its start value.
    pub restart: Option<Option<i64>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommentTarget {
    NotNull {
        table: Oid,
        column: catalog::ColumnId,
    },
    Database(Oid),
    Schema(Oid),
    /// Table, view, index or sequence.
    Relation(Oid),
    /// Of a table or view; the attnum.
    Column {
        relation: Oid,
        attnum: i16,
    },
    /// A constraint's own OID.
    Constraint(Oid),
    Role(Oid),
    Type(Oid),
    Extension(Oid),
    Publication(Oid),
    EventTrigger(Oid),
    Collation(Oid),
    TextSearch {
        class: Oid,
        oid: Oid,
    },
    Routine(Oid),
    Trigger {
        relation: Oid,
        trigger: Oid,
    },
    Policy {
        table: Oid,
        policy: Oid,
    },
}
