//! CREATE, ALTER and DROP SUBSCRIPTION. They write in the session's transaction. Those that talk to the publisher cannot be
//! undone there, so they do not run in a block.

use super::options::Options;
use super::publisher::{Publisher, connection_of, local_table};
use super::store;
use crate::feeds::options::PUBLICATIONS_MAX;
use async_trait::async_trait;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::builtin::roles::CREATE_SUBSCRIPTION;
use catalog::feeds::{SubscribedTable, Subscription};
use catalog::{Catalog, Oid, Privileges, Rights, Securable};
use core_domain::{KvStore, KvTransaction, StatementMode, WaitPolicy};
use datum::Lsn;
use executor::execution::ExecContext;
use jobs::{Job, Status, SubscriptionTask, Task};
use pgstream::Mode;
use plan::{DdlPlan, Tag};
use session::server::caller::Caller;
use session::server::services::{SubscriptionService, SubscriptionStatement};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::options::SubscriptionAction;
use syntax::schema::{ListEdit, Secret};

const SUBSCRIPTIONS_MAX: usize = 50;

/// One statement, with what it needs of its session.
struct Command<'a> {
    caller: &'a Caller<'a>,
    pub txn: Arc<dyn KvTransaction>,
    catalog: Arc<Catalog>,
    rights: Rights,
    tag: Tag,
}

impl Command<'_> {
    async fn create(
        &self,
        name: &str,
        connection: &Secret,
        publications: &[String],
        mut options: Options,
    ) -> SqlResult<()> {
        let (server, txn) = (self.caller.server, &*self.txn);
        if !self.rights.is_unrestricted() && !self.rights.inherits(CREATE_SUBSCRIPTION) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to create subscription")
                .with_detail("Only roles with privileges of the \"pg_create_subscription\" role may create subscriptions."));
        }
        let mut own = Subscription {
            database: self.caller.database.oid,
            name: self.take_name(name).await?,
            owner: Some(self.rights.role()).filter(|role| *role != 0).unwrap_or(BOOTSTRAP_ROLE),
            connection: connection.clone(),
            connection_author: self.rights.role(),
            slot: Some(name.to_owned()),
            ..Subscription::default()
        };
        if store::all(txn).await?.len() >= SUBSCRIPTIONS_MAX {
            return Err(SqlError::new(
                sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
                format!("a cluster may have at most {SUBSCRIPTIONS_MAX} subscriptions"),
            ));
        }
        own.options.requires_password = true;
        edit_publications(&mut own, ListEdit::Set, publications)?;
        options.store_in(&mut own)?;
        let connects = options.flag("connect", true)?;
        let (creates_slot, is_enabled, copies) = (
            options.flag("create_slot", connects)?,
            options.flag("enabled", connects)?,
            options.flag("copy_data", connects)?,
        );
        options.finish()?;
        if !connects && copies || (!connects || own.slot.is_none()) && (creates_slot || is_enabled)
        {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "mutually exclusive subscription options",
            )
            .with_detail(
                "enabled and create_slot need connect and a slot name. copy_data needs connect.",
            ));
        }
        self.check_login(&own)?;
        own.oid = server
            .take_oids(1, &*server.catalog.current().await?, txn, WaitPolicy::Wait(None))
            .await?;
        if connects {
            let mut publisher = self.connect(&own, creates_slot).await?;
            store::set_tables(
                txn,
                own.oid,
                self.published_tables(&own, &mut publisher, copies).await?,
            )
            .await?;
            if let Some(slot) = own.slot.as_ref().filter(|_| creates_slot) {
                let options = if own.options.has_failover {
                    "SNAPSHOT 'nothing', FAILOVER"
                } else {
                    "SNAPSHOT 'nothing'"
                };
                own.applied = publisher.create_slot(slot, "", options).await?.0;
                self.caller.core.notice(SqlError::notice(format!(
                    "created replication slot \"{slot}\" on publisher"
                )));
            }
        } else {
            self.caller.core.warn_once("subscription was created, but is not connected");
        }
        self.save(txn, own, is_enabled).await
    }

    async fn alter(
        &self,
        mut own: Subscription,
        action: &SubscriptionAction,
        mut options: Options,
    ) -> SqlResult<()> {
        use SubscriptionAction as A;
        // A superuser has allowed this login or trusted this publisher, and no other.
        if !own.options.requires_password || own.options.is_mirror {
            self.check_login(&own)?;
        }
        let (mut is_enabled, mut refreshes, had_failover) =
            (own.job.is_some(), false, own.options.has_failover);
        match action {
            A::Connection(connection) => {
                (own.connection, own.connection_author) = (connection.clone(), self.rights.role())
            }
            A::Publications(edit, names) => {
                edit_publications(&mut own, *edit, names)?;
                refreshes = options.flag("refresh", true)?;
            }
            A::Refresh => refreshes = true,
            A::Enable(enables) => is_enabled = *enables,
            A::Set => options.store_in(&mut own)?,
            A::Skip => own.skip = options.position("lsn", None)?,
            A::Rename(name) => own.name = self.take_name(name).await?,
            A::Owner(role)
                if self.rights.is_unrestricted()
                    || self.rights.may_become(*role, &self.catalog) =>
            {
                own.owner = *role
            }
            A::Owner(role) => {
                return Err(SqlError::new(
                    sqlstate::INSUFFICIENT_PRIVILEGE,
                    format!("must be able to SET ROLE \"{}\"", self.catalog.role_name(*role)),
                ));
            }
            A::Create { .. } | A::Drop { .. } => unreachable!("they have their own functions"),
        }
        let copies = matches!(action, A::Publications(..) | A::Refresh)
            && options.flag("copy_data", true)?;
        options.finish()?;
        if matches!(action, A::Connection(_) | A::Set) {
            self.check_login(&own)?;
        }
        if own.skip.is_some_and(|skip| skip < own.applied) {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("skip WAL location must be greater than origin LSN {}", own.applied),
            ));
        }
        if is_enabled && own.slot.is_none() {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "an enabled subscription must have a slot name",
            ));
        }
        if own.options.has_failover != had_failover {
            return Err(SqlError::unsupported("ALTER SUBSCRIPTION ... SET (failover)"));
        }
        if refreshes {
            let tables =
                self.published_tables(&own, &mut self.connect(&own, true).await?, copies).await?;
            store::set_tables(&*self.txn, own.oid, tables).await?;
        }
        self.save(&*self.txn, own, is_enabled).await
    }

    async fn drop(&self, found: Subscription) -> SqlResult<()> {
        self.require_owner(&found)?;
        if let Some(slot) = &found.slot {
            let hint = "To leave the slot on the publisher, DISABLE the subscription and SET (slot_name = NONE) first.";
            let mut publisher =
                self.connect(&found, true).await.map_err(|error| error.with_hint(hint))?;
            // The job must let go of the slot.
            let disabling = sql_base::records::begin(&*self.caller.server.kv).await?;
            self.save(&*disabling, self.lock(&*disabling, &found).await?, false).await?;
            disabling.commit().await?;
            if publisher.drop_slot(slot).await? {
                self.caller.core.notice(SqlError::notice(format!(
                    "dropped replication slot \"{slot}\" on publisher"
                )));
            }
        }
        self.save(&*self.txn, self.lock(&*self.txn, &found).await?, false).await?;
        store::set_tables(&*self.txn, found.oid, Vec::new()).await?;
        Ok(self.txn.delete(store::key(found.oid))?)
    }

    /// Cancels its job, and gives it a new one if it is enabled.
    async fn save(
        &self,
        txn: &dyn KvTransaction,
        mut own: Subscription,
        is_enabled: bool,
    ) -> SqlResult<()> {
        if let Some(id) = own.job.take()
            && let Some(job) = jobs::store::lock(txn, id).await?
        {
            jobs::store::save(txn, &Job { status: Status::Cancelling, ..job })?;
        }
        (own.activity.pid, own.activity.error) = (None, None);
        if is_enabled {
            let (task, role) = (
                Task::Subscription(SubscriptionTask { subscription: own.oid }),
                self.catalog.role_name(own.owner),
            );
            own.job = Some(
                jobs::store::create(
                    txn,
                    task,
                    format!("subscription {}", own.name),
                    Some(role),
                    &**self.caller.server,
                )
                .await?,
            );
        }
        store::save(txn, &own)
    }

    async fn published_tables(
        &self,
        own: &Subscription,
        publisher: &mut Publisher,
        copies: bool,
    ) -> SqlResult<Vec<SubscribedTable>> {
        for name in publisher.missing_publications(&own.publications).await? {
            self.caller
                .core
                .warn_once(&format!("publication \"{name}\" does not exist on the publisher"));
        }
        let tables = publisher.tables(&own.publications).await?.into_iter().map(|source| {
            let table = local_table(&self.catalog, own.database, &source.schema, &source.name)?.oid;
            Ok(SubscribedTable {
                table,
                source: (source.schema, source.name),
                copied: (!copies).then_some(Lsn(0)),
            })
        });
        tables.collect()
    }

    async fn connect(&self, own: &Subscription, must_be_alone: bool) -> SqlResult<Publisher> {
        if must_be_alone && self.caller.in_block {
            return Err(SqlError::new(
                sqlstate::ACTIVE_SQL_TRANSACTION,
                format!("{} cannot run inside a transaction block", self.tag.0),
            ));
        }
        Publisher::connect(self.caller.server, own, Mode::Replication).await
    }

    async fn find(&self, name: &str) -> SqlResult<Option<Subscription>> {
        Ok(store::all(&*self.txn)
            .await?
            .into_iter()
            .find(|own| own.database == self.caller.database.oid && own.name == name))
    }

    /// Returns its newest version. `txn` then reads at a new snapshot, which has the newest rows of its tables.
    async fn lock(&self, txn: &dyn KvTransaction, found: &Subscription) -> SqlResult<Subscription> {
        self.require_owner(found)?;
        let own = store::lock(txn, found.oid).await?.ok_or_else(|| missing(&found.name))?;
        txn.begin_statement(StatementMode::Write).await?;
        self.require_owner(&own).map(|()| own)
    }

    async fn take_name(&self, name: &str) -> SqlResult<String> {
        let database = self.caller.database.oid;
        self.rights.require(Privileges::CREATE, Securable::Database(database), &self.catalog)?;
        store::lock_names(&*self.txn, database).await?;
        self.txn.begin_statement(StatementMode::Write).await?;
        match self.find(name).await? {
            Some(_) => Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("subscription \"{name}\" already exists"),
            )),
            None => Ok(name.to_owned()),
        }
    }

    fn require_owner(&self, own: &Subscription) -> SqlResult<()> {
        // Its job runs as its owner, so inheriting a superuser's privileges is not enough.
        if self.rights.is_unrestricted()
            || self.rights.inherits(own.owner) && self.rights.may_become(own.owner, &self.catalog)
        {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("must be owner of subscription {}", own.name),
        ))
    }

    fn check_login(&self, own: &Subscription) -> SqlResult<()> {
        if !own.options.requires_password {
            self.rights.require_superuser("use password_required = false")?;
        }
        if own.options.is_mirror {
            self.rights.require_superuser("use mirror = true")?;
        }
        if connection_of(own, self.rights.is_unrestricted())?.needs_format_9
            || own.options.is_mirror
            || own.options.stop_timeout_s.is_some()
        {
            self.caller.server.require_feature(core_domain::Feature::LateSql)?;
        }
        Ok(())
    }
}

fn edit_publications(own: &mut Subscription, edit: ListEdit, names: &[String]) -> SqlResult<()> {
    let list = &mut own.publications;
    if edit == ListEdit::Set {
        list.clear();
    }
    for name in names {
        match (list.contains(name), edit == ListEdit::Drop) {
            (true, true) => list.retain(|other| other != name),
            (false, false) if list.len() < PUBLICATIONS_MAX => list.push(name.clone()),
            (false, false) => {
                return Err(SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    format!("a subscription may have at most {PUBLICATIONS_MAX} publications"),
                ));
            }
            (true, false) => {
                return Err(SqlError::new(
                    sqlstate::DUPLICATE_OBJECT,
                    format!("publication name \"{name}\" used more than once"),
                ));
            }
            (false, true) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_OBJECT_DEFINITION,
                    format!("publication \"{name}\" is not in subscription \"{}\"", own.name),
                ));
            }
        }
    }
    if list.is_empty() {
        Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "cannot drop all the publications from a subscription",
        ))
    } else {
        Ok(())
    }
}

fn missing(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"))
}

pub(crate) struct Subscriptions;

#[async_trait]
impl SubscriptionService for Subscriptions {
    async fn execute(
        &self,
        caller: &Caller<'_>,
        txn: Arc<dyn KvTransaction>,
        catalog: Arc<Catalog>,
        statement: SubscriptionStatement<'_>,
    ) -> SqlResult<()> {
        let SubscriptionStatement { name, action, options, tag } = statement;
        let options = Options(options.to_vec());
        let rights = caller.effective.identity.actor.rights(caller.database.oid, &catalog);
        let command = Command { caller, txn, catalog, rights, tag };
        match (action, command.find(name).await?) {
            (SubscriptionAction::Create { connection, publications }, _) => {
                command.create(name, connection, publications, options).await
            }
            (SubscriptionAction::Drop { if_exists: true }, None) => {
                caller
                    .core
                    .notice(SqlError::notice(format!("{}, skipping", missing(name).message)));
                Ok(())
            }
            (_, None) => Err(missing(name)),
            (SubscriptionAction::Drop { .. }, Some(found)) => command.drop(found).await,
            (_, Some(found)) => {
                command.alter(command.lock(&*command.txn, &found).await?, action, options).await
            }
        }
    }

    async fn refuse_drop(
        &self,
        kv: &dyn KvStore,
        statement: &DdlPlan,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        store::refuse_drop(kv, statement, ctx).await
    }

    async fn list(&self, txn: &dyn KvTransaction) -> SqlResult<Vec<Subscription>> {
        store::all(txn).await
    }

    async fn tables(
        &self,
        txn: &dyn KvTransaction,
        subscription: Oid,
    ) -> SqlResult<Vec<SubscribedTable>> {
        store::tables(txn, subscription).await
    }
}
