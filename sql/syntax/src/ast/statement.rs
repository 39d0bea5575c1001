//! Statements as written.

use super::{
    AlterTableStmt, CreateIndexStmt, CreateSequenceStmt, CreateTableAsStmt, CreateTableStmt,
    Delete, Expr, Ident, Insert, ObjectName, Pos, Query, SequenceOption, TypeName, Update,
};
use crate::locks::TableLockMode;
use crate::options::{
    CopyTarget, DiscardTarget, ExplainFormat, FetchDirection, ObjectKind, RoleOptions,
    SettingScope, SettingValue, SubscriptionAction, TxnPlan,
};

#[derive(Clone, Debug)]
pub enum Stmt {
    Empty,
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<super::Merge>),
    Txn(TxnPlan),
    Set {
        name: String,
        value: SettingValue,
        scope: SettingScope,
    },
    SetRole {
        role: Option<String>,
        local: bool,
    },
    SetSessionAuthorization {
        role: Option<String>,
        local: bool,
    },
    AlterSystem {
        name: Option<String>,
        value: SettingValue,
    },
    Show(Option<String>),
    Reset(Option<String>),
    Discard(DiscardTarget),
    Explain {
        options: ExplainWords,
        statement: Box<Stmt>,
    },
    Prepare {
        name: String,
        types: Vec<TypeName>,
        statement: super::Statement,
    },
    Execute {
        name: String,
        args: Vec<Expr>,
        into: Option<crate::options::ExecuteInto>,
    },
    Deallocate(Option<String>),
    DeclareCursor {
        name: String,
        binary: bool,
        scroll: Option<bool>,
        hold: bool,
        query: Box<Query>,
    },
    Fetch {
        cursor: String,
        direction: FetchDirection,
        is_move: bool,
    },
    CloseCursor(Option<String>),
    Listen(String),
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
    Copy(Box<CopyStmt>),
    Vacuum {
        /// Each with its column list, which may be empty.
        tables: Vec<(ObjectName, Vec<Ident>)>,
        analyze: bool,
        full: bool,
        verbose: bool,
    },
    Analyze {
        tables: Vec<(ObjectName, Vec<Ident>)>,
        verbose: bool,
    },
    Checkpoint,
    /// Of a library that is built in.
    Load,
    /// Of the one that is built in.
    Type(Box<super::TypeStmt>),
    Extension(super::ExtensionStmt),
    Collation(super::CollationStmt),
    TextSearch(crate::schema::SearchClass, super::TextSearchStmt),
    Routine(super::RoutineStmt),
    Trigger(super::NameOnTable, super::TriggerAction),
    Policy(super::NameOnTable, super::PolicyAction),
    Statistics(super::StatisticsStmt),
    Do {
        language: Option<String>,
        body: String,
    },
    Call(Box<super::Call>),
    /// ALTER INDEX ... ATTACH PARTITION
    AttachIndex {
        parent: ObjectName,
        index: ObjectName,
    },
    Refresh {
        name: ObjectName,
        concurrently: bool,
        with_data: bool,
    },
    Reindex {
        concurrently: bool,
        kind: Option<ObjectKind>,
        name: Option<ObjectName>,
        is_of_system: bool,
        /// The option CHECK.
        only_checks: bool,
    },
    Cluster(Option<ObjectName>),
    LockTable {
        tables: Vec<super::TableRef>,
        mode: TableLockMode,
        nowait: bool,
    },

    CreateDatabase {
        name: Ident,
        options: Vec<(Ident, OptionValue)>,
        /// The time at which the template is copied.
        as_of: Option<std::sync::Arc<str>>,
    },
    Undrop(super::RestoreTarget),
    Untruncate(ObjectName),
    AlterDatabase {
        name: Ident,
        action: AlterDatabaseAction,
    },
    DropDatabase {
        name: Ident,
        if_exists: bool,
        force: bool,
    },
    CreateSchema {
        name: Option<Ident>,
        authorization: Option<RoleSpec>,
        if_not_exists: bool,
        elements: Vec<super::Statement>,
    },
    AlterSchema {
        name: Ident,
        action: AlterObjectAction,
    },
    CreateTable(Box<CreateTableStmt>),
    CreateTableAs(Box<CreateTableAsStmt>),
    AlterTable(Box<AlterTableStmt>),
    CreateIndex(Box<CreateIndexStmt>),
    CreateSequence(Box<CreateSequenceStmt>),
    AlterSequence {
        name: ObjectName,
        if_exists: bool,
        options: Vec<SequenceOption>,
    },
    CreateView {
        name: ObjectName,
        or_replace: bool,
        columns: Vec<Ident>,
        query: Box<Query>,
        /// Its text, and where that begins.
        definition: (String, Pos),
        options: crate::schema::ViewOptions,
    },
    /// ALTER INDEX/VIEW/SEQUENCE, and ALTER TABLE of the forms that are alone.
    AlterObject {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        action: AlterObjectAction,
    },
    /// ALTER TABLE/INDEX ... SPLIT and UNSPLIT
    Split {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        points: SplitPoints,
    },
    Job(JobStmt),
    Publication(super::PublicationStmt),
    EventTrigger(super::EventTriggerStmt),
    /// The only statement on a subscription that needs binding.
    SubscriptionOwner(String, RoleSpec),
    Restore(Box<RestoreStmt>),
    TransferLeader {
        range: i64,
        node: i64,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
        concurrently: bool,
    },
    Truncate {
        tables: Vec<super::TableRef>,
        restart_identity: bool,
        cascade: bool,
    },
    Comment {
        target: CommentOn,
        text: Option<String>,
    },
    CreateRole {
        name: Ident,
        options: RoleOptions,
        member_of: Vec<RoleSpec>,
        members: Vec<RoleSpec>,
        admins: Vec<RoleSpec>,
    },
    AlterRole {
        role: RoleSpec,
        options: RoleOptions,
    },
    RenameRole {
        role: Ident,
        name: Ident,
    },
    /// `None`: ALTER ROLE ALL.
    AlterRoleSetting {
        role: Option<RoleSpec>,
        database: Option<Ident>,
        setting: Option<String>,
        value: SettingValue,
    },
    DropRole {
        names: Vec<RoleSpec>,
        if_exists: bool,
    },
    GrantRole {
        roles: Vec<Ident>,
        to: Vec<RoleSpec>,
        options: crate::schema::MembershipOptions,
        grantor: Option<RoleSpec>,
        revoke: bool,
        cascade: bool,
        /// It is written as ALTER GROUP, which has another command tag.
        alters_group: bool,
    },
    Grant(Box<GrantStmt>),
    AlterLargeObject {
        oid: u32,
        owner: RoleSpec,
    },
    ReassignOwned {
        roles: Vec<RoleSpec>,
        to: RoleSpec,
    },
    DropOwned {
        roles: Vec<RoleSpec>,
        cascade: bool,
    },
    /// Understood, but not there: "CREATE RULE", ...
    Unsupported(&'static str),
    /// It has nothing to do, and says so.
    Skip {
        notice: String,
        tag: &'static str,
    },
}

#[derive(Clone, Debug)]
pub struct ExplainWords {
    pub options: Vec<(Ident, Option<String>)>,
    pub analyze: bool,
    pub verbose: bool,
    pub format: Option<ExplainFormat>,
    /// Of the explained statement.
    pub query_id: i64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RoleSpec {
    Name(Ident),
    CurrentUser,
    SessionUser,
    Public,
}

#[derive(Clone, Debug)]
pub enum OptionValue {
    None,
    Default,
    Word(String),
    Str(String),
    Number(String),
    List(Vec<String>),
    Star,
}

impl OptionValue {
    /// As text, however it was spelled.
    pub fn text(&self) -> Option<&str> {
        match self {
            OptionValue::Word(s) | OptionValue::Str(s) | OptionValue::Number(s) => Some(s),
            OptionValue::None | OptionValue::Default | OptionValue::List(_) | OptionValue::Star => {
                None
            }
        }
    }
}

#[derive(Clone, Debug)]
pub enum AlterDatabaseAction {
    Options(Vec<(Ident, OptionValue)>),
    Rename(Ident),
    Owner(RoleSpec),
    Set { setting: Option<String>, value: SettingValue },
}

#[derive(Clone, Debug)]
pub enum AlterObjectAction {
    Rename(Ident),
    RenameColumn {
        only: bool,
        from: Ident,
        to: Ident,
    },
    SetSchema(Ident),
    Options(Vec<(String, Option<String>)>),
    Owner(RoleSpec),
    /// Of a view. `None`: DROP DEFAULT.
    SetDefault {
        column: Ident,
        default: Option<super::StoredText>,
    },
    /// Accepted without effect.
    Nothing,
}

#[derive(Clone, Debug)]
pub enum SplitPoints {
    /// At the start and at the end of all its keys.
    Apart,
    /// Leading columns of keys.
    Values(Vec<Vec<Expr>>),
    /// UNSPLIT AT VALUES
    UnsplitValues(Vec<Vec<Expr>>),
    UnsplitAll,
}

#[derive(Clone, Debug)]
pub struct CopyStmt {
    pub source: CopySource,
    pub columns: Vec<Ident>,
    pub from: bool,
    pub target: CopyTarget,
    pub options: Vec<(Ident, OptionValue)>,
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug)]
pub enum CopySource {
    Table(ObjectName),
    Query(Box<Stmt>),
}

#[derive(Clone, Debug)]
pub enum CommentOn {
    Database(Ident),
    Schema(Ident),
    Relation(ObjectKind, ObjectName),
    Column(ObjectName),
    Constraint { name: Ident, table: ObjectName },
    Role(Ident),
    Type { name: ObjectName, is_domain: bool },
    DomainConstraint { name: Ident, domain: ObjectName },
    Extension(Ident),
    Publication(Ident),
    EventTrigger(Ident),
    LargeObject(u32),
    Collation(ObjectName),
    TextSearch(crate::schema::SearchClass, ObjectName),
    Routine(super::RoutineRef),
    Trigger(super::NameOnTable),
    Policy(super::NameOnTable),
    Other(String),
}

#[derive(Clone, Debug)]
pub struct GrantStmt {
    pub revoke: bool,
    pub privileges: Vec<PrivilegeItem>,
    pub on: GrantOn,
    pub roles: Vec<RoleSpec>,
    pub grant_option: bool,
    pub grantor: Option<RoleSpec>,
    pub cascade: bool,
}

/// `SELECT (a, b)`, or `ALL`.
#[derive(Clone, Debug)]
pub struct PrivilegeItem {
    pub name: Ident,
    pub columns: Vec<Ident>,
}

#[derive(Clone, Debug)]
pub enum GrantOn {
    Relations(Vec<ObjectName>),
    Schemas(Vec<Ident>),
    Databases(Vec<Ident>),
    Sequences(Vec<ObjectName>),
    Types {
        names: Vec<ObjectName>,
        are_domains: bool,
    },
    Languages(Vec<Ident>),
    LargeObjects(Vec<u32>),
    Routines(Vec<super::RoutineRef>),
    AllRoutinesInSchema(super::RoutineClass, Vec<Ident>),
    AllInSchema(crate::schema::SecurableKind, Vec<Ident>),
    /// ALTER DEFAULT PRIVILEGES.
    Future {
        kind: crate::schema::SecurableKind,
        roles: Vec<RoleSpec>,
        schemas: Vec<Ident>,
    },
    Other(&'static str),
}

#[derive(Clone, Debug)]
pub struct RestoreStmt {
    pub target: RestoreTarget,
    pub url: String,
    pub as_of: Option<std::sync::Arc<str>>,
    pub cascade: bool,
    pub is_detached: bool,
}

/// The names in the backup, and the one after AS.
#[derive(Clone, Debug)]
pub enum RestoreTarget {
    Cluster,
    Database(Ident, Option<Ident>),
    Schema(Ident),
    Tables(Vec<ObjectName>, Option<ObjectName>),
}

/// A statement about a backup, a subscription or a job that has no names to bind.
#[derive(Clone, Debug)]
pub enum JobStmt {
    Subscription { name: String, action: SubscriptionAction, options: Vec<(String, String)> },
    Backup { url: String, is_full: bool, is_detached: bool },
    ShowBackups { url: String },
    Cancel { job: i64 },
}
