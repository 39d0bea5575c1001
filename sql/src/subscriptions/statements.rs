//! CREATE, ALTER and DROP SUBSCRIPTION. They write in the session's transaction. Those that talk to the publisher cannot be
//! undone there, so they do not run in a block.

use super::Session;
use super::transaction::Block;
use crate::feeds::options::PUBLICATIONS_MAX;
use crate::jobs::{self, Job, Status, Task};
use crate::subscriptions::options::Options;
use crate::subscriptions::publisher::{Publisher, connection_of, local_table};
use crate::subscriptions::{SubscriptionTask, store};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::builtin::roles::CREATE_SUBSCRIPTION;
use catalog::feeds::{SubscribedTable, Subscription};
use catalog::{Catalog, Privileges, Rights, Securable};
use core_domain::{AuditKind, KvTransaction, ReplicationMode, StatementMode, WaitPolicy};
use datum::Lsn;
use futures::future::BoxFuture;
use pgstream::Mode;
use plan::Tag;
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use syntax::options::SubscriptionAction;
use syntax::schema::{ListEdit, Secret};

const SUBSCRIPTIONS_MAX: usize = 50;

/// One statement, with what it needs of its session.
struct Command<'a> {
    session: &'a Session,
    txn: Arc<dyn KvTransaction>,
    catalog: Arc<Catalog>,
    rights: Rights,
    tag: Tag,
}

impl Session {
    pub(super) fn subscription_command<'a>(
        &'a mut self,
        name: &'a str,
        action: &'a SubscriptionAction,
        options: Options,
        tag: Tag,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (core, limits, is_alone) =
                (self.core.clone(), self.limits(), self.txn.block == Block::None);
            if is_alone {
                self.start_transaction(super::now_micros());
                // The job changes the subscription's row all the time.
                self.txn.isolation = core_domain::IsolationLevel::ReadCommitted;
            }
            let done = tokio::select! {
                biased;
                done = self.change_subscription(name, action, options, tag) => done,
                error = limits.reached(&core) => Err(error),
            };
            match (is_alone, &done) {
                (true, Ok(())) => Box::pin(self.commit()).await?,
                (true, Err(_)) => self.abort().await,
                (false, _) => {}
            }
            self.server.look_for_jobs();
            done
        })
    }

    async fn change_subscription(
        &mut self,
        name: &str,
        action: &SubscriptionAction,
        options: Options,
        tag: Tag,
    ) -> SqlResult<()> {
        if self.txn.read_only {
            return Err(SqlError::new(
                "25006",
                format!("cannot execute {} in a read-only transaction", tag.0),
            ));
        }
        if *self.txn.replication.get_or_insert(ReplicationMode::Quorum)
            == ReplicationMode::Provisional
        {
            return Err(SqlError::unsupported(format!(
                "{} in a transaction whose writes are provisional",
                tag.0
            )));
        }
        let (catalog, txn) = (self.catalog_for_checks().await?, self.txn.open(&self.server).await?);
        txn.begin_statement(StatementMode::Write).await?;
        self.txn.snapshot_catalog.get_or_insert_with(|| catalog.clone());
        self.txn.at_commit.audit.push((
            AuditKind::Ddl,
            format!("in database \"{}\" ran {} \"{name}\"", self.core.database, tag.0),
        ));
        let rights = self.effective.identity.actor.rights(self.database.oid, &catalog);
        let command = Command { session: self, txn, catalog, rights, tag };
        match (action, command.find(name).await?) {
            (SubscriptionAction::Create { connection, publications }, _) => {
                command.create(name, connection, publications, options).await
            }
            (SubscriptionAction::Drop { if_exists: true }, None) => {
                self.core.notice(SqlError::notice(format!("{}, skipping", missing(name).message)));
                Ok(())
            }
            (_, None) => Err(missing(name)),
            (SubscriptionAction::Drop { .. }, Some(found)) => command.drop(found).await,
            (_, Some(found)) => {
                command.alter(command.lock(&*command.txn, &found).await?, action, options).await
            }
        }
    }
}

impl Command<'_> {
    async fn create(
        &self,
        name: &str,
        connection: &Secret,
        publications: &[String],
        mut options: Options,
    ) -> SqlResult<()> {
        let (server, txn) = (&self.session.server, &*self.txn);
        if !self.rights.is_unrestricted() && !self.rights.inherits(CREATE_SUBSCRIPTION) {
            return Err(SqlError::new("42501", "permission denied to create subscription")
                .with_detail("Only roles with privileges of the \"pg_create_subscription\" role may create subscriptions."));
        }
        let mut own = Subscription {
            database: self.session.database.oid,
            name: self.take_name(name).await?,
            owner: Some(self.rights.role()).filter(|role| *role != 0).unwrap_or(BOOTSTRAP_ROLE),
            connection: connection.clone(),
            connection_author: self.rights.role(),
            slot: Some(name.to_owned()),
            ..Subscription::default()
        };
        if store::all(txn).await?.len() >= SUBSCRIPTIONS_MAX {
            return Err(SqlError::new(
                "53400",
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
            return Err(SqlError::new("42601", "mutually exclusive subscription options")
                .with_detail("enabled and create_slot need connect and a slot name. copy_data needs connect."));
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
                self.session.core.notice(SqlError::notice(format!(
                    "created replication slot \"{slot}\" on publisher"
                )));
            }
        } else {
            self.session.core.warn_once("subscription was created, but is not connected");
        }
        self.save(txn, own, is_enabled).await
    }

    async fn alter(
        &self,
        mut own: Subscription,
        action: &SubscriptionAction,
        mut options: Options,
    ) -> SqlResult<()> {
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
                    "42501",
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
                "22023",
                format!("skip WAL location must be greater than origin LSN {}", own.applied),
            ));
        }
        if is_enabled && own.slot.is_none() {
            return Err(SqlError::new("55000", "an enabled subscription must have a slot name"));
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
            let disabling = jobs::store::begin(&*self.session.server.kv).await?;
            self.save(&*disabling, self.lock(&*disabling, &found).await?, false).await?;
            disabling.commit().await?;
            if publisher.drop_slot(slot).await? {
                self.session.core.notice(SqlError::notice(format!(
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
                    &self.session.server,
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
            self.session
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
        if must_be_alone && self.session.txn.block != Block::None {
            return Err(SqlError::new(
                "25001",
                format!("{} cannot run inside a transaction block", self.tag.0),
            ));
        }
        Publisher::connect(&self.session.server, own, Mode::Replication).await
    }

    async fn find(&self, name: &str) -> SqlResult<Option<Subscription>> {
        Ok(store::all(&*self.txn)
            .await?
            .into_iter()
            .find(|own| own.database == self.session.database.oid && own.name == name))
    }

    /// Returns its newest version. `txn` then reads at a new snapshot, which has the newest rows of its tables.
    async fn lock(&self, txn: &dyn KvTransaction, found: &Subscription) -> SqlResult<Subscription> {
        self.require_owner(found)?;
        let own = store::lock(txn, found.oid).await?.ok_or_else(|| missing(&found.name))?;
        txn.begin_statement(StatementMode::Write).await?;
        self.require_owner(&own).map(|()| own)
    }

    async fn take_name(&self, name: &str) -> SqlResult<String> {
        let database = self.session.database.oid;
        self.rights.require(Privileges::CREATE, Securable::Database(database), &self.catalog)?;
        store::lock_names(&*self.txn, database).await?;
        self.txn.begin_statement(StatementMode::Write).await?;
        match self.find(name).await? {
            Some(_) => {
                Err(SqlError::new("42710", format!("subscription \"{name}\" already exists")))
            }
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
        Err(SqlError::new("42501", format!("must be owner of subscription {}", own.name)))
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
            self.session.server.require_feature(core_domain::Feature::LateSql)?;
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
                    "54000",
                    format!("a subscription may have at most {PUBLICATIONS_MAX} publications"),
                ));
            }
            (true, false) => {
                return Err(SqlError::new(
                    "42710",
                    format!("publication name \"{name}\" used more than once"),
                ));
            }
            (false, true) => {
                return Err(SqlError::new(
                    "42P17",
                    format!("publication \"{name}\" is not in subscription \"{}\"", own.name),
                ));
            }
        }
    }
    if list.is_empty() {
        Err(SqlError::new("42P17", "cannot drop all the publications from a subscription"))
    } else {
        Ok(())
    }
}

fn missing(name: &str) -> SqlError {
    SqlError::new("42704", format!("subscription \"{name}\" does not exist"))
}
