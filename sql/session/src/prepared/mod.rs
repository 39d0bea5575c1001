//! A planned statement: what Parse answers, what the plan cache keeps, what Execute runs.
//!
//! A plan belongs to one catalog version, one search path and one role. When any of them has moved, `Session`
//! plans the text again and swaps the plan inside; if the columns then differ from those that the
//! client was told, it is 0A000, as in PostgreSQL.

pub(crate) mod partitions;
pub(crate) mod short_paths;
pub(crate) mod tables;

use crate::monitor::metrics::StatementKind;
use crate::session_core::identity::Authority;
use catalog::Catalog;
use core_domain::Timestamp;
use datum::SqlType;
use executor::point::Source;
use executor::stream::ColumnDesc;
use parking_lot::RwLock;
use partitions::PartitionLocks;
use plan::{Plan, Planned, Tag};
use settings::{Actor, Effective};
use short_paths::{PointPlan, PointWrite, RecentPlan};
use std::sync::{Arc, OnceLock};
use syntax::locks::TableLockMode;

/// One statement of a simple query's text.
#[derive(Clone)]
pub struct Statement {
    /// Its own text, without its neighbours.
    pub text: Arc<str>,
    /// Where it begins in the whole text, in characters: added to the positions of errors.
    pub offset: u32,
    pub(crate) parsed: Arc<syntax::Statement>,
}

/// A prepared statement. Shared between sessions through the plan cache.
pub struct Prepared {
    pub text: Arc<str>,
    pub param_types: Vec<SqlType>,
    /// `None` for a statement that returns no rows.
    pub columns: Option<Arc<[ColumnDesc]>>,
    /// `None`: the text held no statement.
    pub(crate) parsed: Option<Arc<syntax::Statement>>,
    /// Characters before it in a simple query's text.
    pub(crate) offset: u32,
    pub kind: StatementKind,
    pub(crate) writes: bool,
    /// Its execution sets `last_guarantee`.
    pub(crate) has_receipt: bool,
    /// The text that other sessions and the log may see.
    pub(crate) public_text: Arc<str>,
    /// Of one execution of a template: the text with its literals.
    as_sent: Option<Arc<str>>,
    plan: RwLock<Arc<VersionedPlan>>,
}

/// A plan and what it was made for.
pub struct VersionedPlan {
    pub planned: Planned,
    pub(crate) made_for: PlanKey,
    pub catalog: Arc<Catalog>,
    pub(crate) authority: Arc<Authority>,
    /// What the transaction that runs it holds: no schema change may come between.
    pub(crate) shared_tables: Box<[(u32, TableLockMode)]>,
    /// Read-mostly tables from which it may take a referenced key. It locks them against the foreign keys that take no row locks.
    pub(crate) exclusive_tables: Box<[u32]>,
    /// Other tables that it reads.
    pub(crate) read_tables: Box<[u32]>,
    /// If an execution needs only some of the partitions in these lists.
    pub(crate) partition_locks: Option<Box<PartitionLocks>>,
    /// [`read_spans`](Self::read_spans), of which a partitioned table has many.
    pub(crate) spans: OnceLock<Box<[core_domain::Span]>>,
    /// Whether a provisional transaction can run it, and whether it makes an eventual one provisional.
    pub(crate) takes_hints: OnceLock<bool>,
    pub(crate) begins_hints: OnceLock<bool>,
    /// It may call routines, triggers included.
    pub(crate) calls_routines: bool,
    /// If it is one read by key.
    pub(crate) point: Option<PointPlan>,
    /// If it is one row of constants and parameters.
    pub(crate) given_row: Option<Box<[Source]>>,
    /// If it locks or writes one row and nothing else.
    pub(crate) point_write: Option<PointWrite>,
    /// The sequences that it is sure to call `nextval` on, and how often.
    pub(crate) sequence_calls: Box<[(u32, u64)]>,
    /// If it can run at a recent snapshot.
    pub(crate) recent: Option<RecentPlan>,
    /// `Session::schema_since`.
    pub(crate) since: OnceLock<Timestamp>,
}

impl VersionedPlan {
    /// The versions are those of the shared catalog and of the session's temporary objects.
    pub(crate) fn is_for(
        &self,
        (catalog, temporary): (u64, u64),
        database: u32,
        effective: &Effective,
    ) -> bool {
        self.made_for.catalog == catalog
            && self.catalog.temporary_version() == temporary
            && self.made_for.database == database
            && self.fits_settings(effective)
    }

    pub(crate) fn fits_settings(&self, effective: &Effective) -> bool {
        let (made, search_path) = (&self.made_for, &effective.search_path);
        made.actor == effective.identity.actor
            && made.row_security == effective.row_security
            && made.version == effective.types.version
            && (Arc::ptr_eq(&made.search_path, search_path) || made.search_path == *search_path)
    }
}

/// What a plan depends on besides its text.
#[derive(Clone, Debug)]
pub(crate) struct PlanKey {
    pub catalog: u64,
    pub database: u32,
    pub search_path: Arc<str>,
    /// Its privileges were checked when the plan was made.
    pub actor: Actor,
    pub row_security: bool,
    pub version: datum::PgVersion,
}

/// Its first argument is a connection string.
fn calls_standby_follow(text: &str) -> bool {
    const NAME: &[u8] = b"standby_follow";
    text.as_bytes().windows(NAME.len()).any(|word| word.eq_ignore_ascii_case(NAME))
}

impl Prepared {
    /// Zero if the text held no statement.
    #[inline]
    pub(crate) fn query_id(&self) -> i64 {
        self.parsed.as_ref().map_or(0, |parsed| parsed.fingerprint.id)
    }

    /// Whether its notices are to be sent while it runs.
    pub fn reports_progress(&self) -> bool {
        let plan = self.plan.read();
        plan.calls_routines || matches!(plan.planned.plan, Plan::Job(_))
    }

    pub fn new(
        text: Arc<str>,
        offset: u32,
        parsed: Arc<syntax::Statement>,
        columns: Option<Arc<[ColumnDesc]>>,
        plan: VersionedPlan,
    ) -> Self {
        let kind = StatementKind::of(&plan.planned);
        let may_have_password = plan.planned.tag.0.ends_with(" ROLE")
            // A user may try to put credentials into a backup's URL, or into the settings of logins.
            || matches!(plan.planned.plan, Plan::Job(_))
            || calls_standby_follow(&text)
            || (plan.planned.tag.0 == "ALTER SYSTEM" && ["backup_destination", "login_"].iter().any(|name| text.to_ascii_lowercase().contains(name)));
        Self {
            public_text: if may_have_password { &parsed.fingerprint.text } else { &text }.clone(),
            has_receipt: kind.can_be_explained()
                || matches!(plan.planned.plan, Plan::Execute(_) | Plan::Call(_) | Plan::Do(_)),
            text,
            param_types: plan.planned.params.clone(),
            columns,
            parsed: Some(parsed),
            offset,
            kind,
            writes: plan.planned.plan.writes(),
            as_sent: None,
            plan: RwLock::new(Arc::new(plan)),
        }
    }

    /// A text without a statement.
    pub(crate) fn empty(catalog: Arc<Catalog>) -> Self {
        let planned = Planned {
            plan: Plan::Empty,
            params: Vec::new(),
            param_modifiers: Vec::new(),
            failure: None,
            columns: None,
            depends_on_literals: false,
            cacheable: false,
            tag: Tag(""),
            uses: Vec::new(),
            routines: Vec::new(),
            types: Vec::new(),
            as_of: None,
            notifies: false,
            is_late: false,
            acts_until_end: false,
            ignored: Vec::new(),
            calls_routines: false,
            calls_sequences: false,
            is_volatile_query: false,
            variables: Vec::new(),
            cursor_variable: None,
            steerable: None,
        };
        let made_for = PlanKey {
            catalog: 0,
            database: 0,
            search_path: "".into(),
            actor: Actor::default(),
            row_security: true,
            version: datum::PgVersion::V15,
        };
        let plan = RwLock::new(Arc::new(VersionedPlan {
            planned,
            made_for,
            catalog,
            authority: Arc::default(),
            shared_tables: Box::default(),
            exclusive_tables: Box::default(),
            read_tables: Box::default(),
            partition_locks: None,
            calls_routines: false,
            point: None,
            given_row: None,
            point_write: None,
            sequence_calls: Box::default(),
            recent: None,
            since: OnceLock::new(),
            spans: OnceLock::new(),
            takes_hints: OnceLock::new(),
            begins_hints: OnceLock::new(),
        }));
        let param_types = Vec::new();
        let (text, kind) = ("".into(), StatementKind::Other);
        Self {
            text,
            param_types,
            columns: None,
            parsed: None,
            offset: 0,
            kind,
            writes: false,
            has_receipt: false,
            public_text: "".into(),
            as_sent: None,
            plan,
        }
    }

    /// A copy of a template, for one execution in place of `sql`.
    pub(crate) fn standing_for(&self, sql: Arc<str>) -> Self {
        Self {
            text: self.text.clone(),
            param_types: self.param_types.clone(),
            columns: self.columns.clone(),
            parsed: self.parsed.clone(),
            public_text: self.public_text.clone(),
            as_sent: Some(sql),
            plan: RwLock::new(self.plan()),
            ..*self
        }
    }

    /// What to bind on another catalog, where the strings that a template has replaced may have other types.
    pub(crate) fn to_plan_again(&self) -> syntax::Result<Option<Arc<syntax::Statement>>> {
        match &self.as_sent {
            Some(sql) => Ok(Some(Arc::new(syntax::parse_one(sql, catalog::TABLE_OPTIONS)?))),
            None => Ok(self.parsed.clone()),
        }
    }

    pub(crate) fn plan(&self) -> Arc<VersionedPlan> {
        self.plan.read().clone()
    }

    pub(crate) fn replace_plan(&self, plan: Arc<VersionedPlan>) {
        *self.plan.write() = plan;
    }

    /// Whether executing it sends no answer at all (an empty query string).
    pub fn is_empty(&self) -> bool {
        self.parsed.is_none()
    }
}
