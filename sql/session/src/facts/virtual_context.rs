//! What `pg_catalog` and `shanghai` show beyond the catalog: settings, sessions, functions.

use super::Facts;
use super::built_ins::{self, CASTS, OPERATORS};
use crate::monitor::span_infos;
use crate::server::lock_view::Locks;
use crate::server::peers::{QUERY_BYTES_MAX, Unheard};
use crate::server::sites;
use crate::session_core;
use catalog::VirtualTable;
use catalog::feeds::SubscriptionInfo;
use catalog::keys::SequenceState;
use catalog::statistics::Analysis;
use executor::execution::ExecContext;
use jobs::store;
use locks::prepared;
use plan_history::{Selection, StatementKey};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use system_tables::{
    PreparedTransactionInfo, SessionInfo, Sought, SpanInfo, StatementsInfo, UsageInfo,
    VirtualContext,
};

impl Facts {
    /// Made for a statement that reads this system relation.
    ///
    /// # Errors
    /// Whoever knows the waits of the cluster does not answer.
    pub(crate) async fn gather_virtual_context(
        &self,
        ctx: &ExecContext,
        table: &VirtualTable,
        sought: Option<Sought>,
    ) -> SqlResult<VirtualContext> {
        let locks = match table.name {
            "pg_locks"
            | "pg_stat_activity"
            | "pg_stat_database"
            | "pg_stat_gssapi"
            | "pg_stat_ssl"
            | "pg_stat_progress_create_index"
            | "pg_stat_progress_cluster" => {
                Some(self.seen.locks.get(&self.server, &self.core).await?)
            }
            _ => None,
        };
        if table.name == "pg_locks" && locks.is_some_and(|locks| !locks.knows_prepared()) {
            self.core.warn_once("prepared transactions are not shown: their list is unavailable");
        }
        let conflicts = match table.name {
            "conflicts" => self.server.services.hand_off.get()?.conflicts(&*ctx.txn).await?,
            _ => Vec::new(),
        };
        let provisional_writes = match table.name {
            "provisional_writes" => {
                let list = self.server.provisional_view().await?;
                if list.is_cut {
                    self.core.warn_once(
                        "only the oldest provisional writes are shown: more are waiting",
                    );
                }
                list.rows
            }
            _ => Vec::new(),
        };
        let ranges = match table.name {
            "nodes" | "ranges" => self.server.ranges_of_all().await,
            _ => Vec::new(),
        };
        let events = match table.name {
            "events" => self.server.events.infos(&self.scope.authority.rights, &self.scope.catalog),
            _ => Vec::new(),
        };
        let jobs = match table.name {
            "jobs" => {
                store::infos(&*ctx.txn, &self.scope.authority.rights, &self.server.timeline())
                    .await?
            }
            _ => Vec::new(),
        };
        // They are of all databases, so only monitoring roles see them.
        let recoverable = match table.name {
            "recoverable"
                if self
                    .scope
                    .authority
                    .rights
                    .inherits(catalog::builtin::roles::READ_ALL_STATS) =>
            {
                ddl::undo::list(
                    &*ctx.txn,
                    self.server.settings.current().duration("undrop_retention"),
                )
                .await?
            }
            _ => Vec::new(),
        };
        let sequence_reserves = match table.name {
            "sequence_reserves" => self.server.sequences.reserve_infos(&self.scope.catalog),
            _ => Vec::new(),
        };
        let resource_use = match table.name {
            "resource_use" => {
                let (rights, catalog) = (&self.scope.authority.rights, &self.scope.catalog);
                self.heard(Box::pin(self.server.resource_use(rights, catalog)).await)
            }
            _ => Vec::new(),
        };
        let prepared_transactions = match table.name {
            "pg_prepared_xacts" => self.prepared_transactions().await?,
            _ => Vec::new(),
        };
        let slots = if system_tables::shows_slots(table) {
            self.server.services.feeds.get()?.slots(&self.server).await?
        } else {
            Vec::new()
        };
        let subscriptions = if system_tables::shows_subscriptions(table) {
            self.subscriptions(table).await?
        } else {
            Vec::new()
        };
        let range_checks = match table.name {
            "check_ranges" => {
                self.scope.authority.rights.require_superuser("check ranges")?;
                self.server.check_ranges().await
            }
            _ => Vec::new(),
        };
        let key_usage = match table.name {
            "encryption_keys" => {
                self.scope.authority.rights.require_superuser("list encryption keys")?;
                self.server.key_usage().await
            }
            _ => Vec::new(),
        };
        let versions = match table.name {
            "versions" => self.server.config.cluster_view.versions().await,
            _ => Vec::new(),
        };
        let edges = match table.name {
            "edges" => {
                let unheard = Box::pin(sites::refresh(&self.server)).await?;
                unheard.warn(&self.core, "latest contacts", "shown");
                sites::edge_infos(&self.server)
            }
            _ => Vec::new(),
        };
        let advice = match table.name {
            "index_advice" => self.server.services.advice.get()?.advise(&self.server, ctx).await?,
            _ => Vec::new(),
        };
        let sequences = match table.name {
            "pg_sequences" => self.sequence_states(ctx).await?,
            _ => HashMap::new(),
        };
        let settings = match table.name {
            "pg_settings" | "pg_show_all_settings" => self.core.settings.lock().infos(),
            _ => Vec::new(),
        };
        let usage = match table.name {
            "pg_stat_database"
            | "pg_stat_all_tables"
            | "pg_stat_user_tables"
            | "pg_stat_all_indexes"
            | "pg_stat_user_indexes" => self.heard(self.server.usage_of_all().await),
            _ => UsageInfo::default(),
        };
        let tls = match table.name {
            "pg_stat_ssl" => self.heard(self.server.tls_of_all().await),
            _ => HashMap::new(),
        };
        let changes = match table.name {
            "pg_stat_progress_create_index" | "pg_stat_progress_cluster" => {
                self.heard(self.server.changes_of_all().await)
            }
            _ => HashMap::new(),
        };
        let function_usage = match table.name {
            "pg_stat_user_functions" => self.heard(self.server.function_usage_of_all().await),
            _ => HashMap::new(),
        };
        let statements = match table.name {
            "pg_stat_statements" | "pg_stat_statements_info" => {
                self.heard(self.server.statements_of_all().await)
            }
            _ => StatementsInfo::default(),
        };
        let plans = match table.name {
            "plans" => {
                let all = Selection::Matching(StatementKey { role: 0, database: 0, id: 0 });
                self.heard(self.server.plans_of_all(all).await)
            }
            "statement_rules" => self.heard(self.server.plans_of_all(Selection::Noteworthy).await),
            _ => Vec::new(),
        };
        if table.name == "pg_auth_members"
            && table.version == datum::PgVersion::V15
            && self.scope.catalog.roles().any(|role| {
                role.member_of.iter().any(|own| {
                    own.forbids_set || own.inherit_option.is_some_and(|it| it != role.inherit)
                })
            })
        {
            self.core.warn_once(
                "pg_auth_members does not show the INHERIT and SET options that some memberships have: a dump loses them",
            );
        }
        if table.is_unfilled() {
            self.core.warn_once(&format!("{} is not filled in: it shows no rows", table.name));
        }
        let named = |name| ctx.named.as_ref().filter(|_| table.name == name);
        let mut context = VirtualContext {
            printer: Some(binder::print_definition),
            call_finder: Some(binder::objects_used),
            view_inspector: Some(binder::view_shape),

            prepared: named("pg_prepared_statements").map_or_else(Vec::new, |n| n.prepared.clone()),
            cursors: named("pg_cursors").map_or_else(Vec::new, |n| n.cursors.clone()),
            prepared_transactions,
            events,
            jobs,
            recoverable,
            resource_use,
            sequence_reserves,
            slots,
            subscriptions,
            range_checks,
            versions,
            edges,
            advice,
            key_usage,
            usage,
            statements,
            plans,
            statement_rules: self.server.settings.current().cluster().rules.clone(),
            tls,
            changes,
            function_usage,
            last_trace: if table.name == "last_trace" {
                last_trace(&self.core)
            } else {
                Vec::new()
            },
            started: self.server.started_at,
            conflicts,
            provisional_writes,
            database: self.scope.database,
            rights: self.scope.authority.rights.clone(),
            search_path: self.scope.authority.schemas.to_vec(),
            now: ctx.types.now,
            sequences,
            functions: built_ins::functions(),
            operators: OPERATORS.clone(),
            casts: CASTS.clone(),
            sought,
            settings,
            sessions: locks.map(|locks| self.session_infos(locks)).unwrap_or_default(),
            locks: locks.map(|locks| locks.infos(&self.scope.catalog)).unwrap_or_default(),
            nodes: if table.name == "nodes" {
                self.server.config.cluster_view.nodes()
            } else {
                Vec::new()
            },
            ranges,
            analyses: HashMap::new(),
            types: ctx.types.clone(),
        };
        if let "pg_class" | "pg_stats" | "pg_stat_all_tables" | "pg_stat_user_tables" = table.name {
            context.analyses = self.analyses(&context);
        }
        if table.name == "pg_stat_activity" {
            add_query_ids(&mut context.sessions);
        }
        Ok(context)
    }

    /// Only its author sees a subscription's password, and only superusers the rest of its connection string.
    async fn subscriptions(&self, table: &VirtualTable) -> SqlResult<Vec<SubscriptionInfo>> {
        let (rights, mut infos) = (&self.scope.authority.rights, Vec::new());
        let service = self.server.services.subscriptions.get()?;
        for mut subscription in service.list(&*self.txn).await? {
            let connection = &mut subscription.connection.0;
            match connection.parse::<pgstream::ConnInfo>() {
                _ if rights.role() != 0 && rights.role() == subscription.connection_author => {}
                Ok(info) if rights.is_unrestricted() && !info.has_secrets() => {}
                Ok(info) if rights.is_unrestricted() && table.name == "pg_subscription" => {
                    self.core.warn_once("pg_subscription does not show the passwords of other roles: a dump loses them");
                    *connection = info.without_secrets().to_secret_string();
                }
                _ => system_tables::HIDDEN_TEXT.clone_into(connection),
            }
            let mut tables = service.tables(&*self.txn, subscription.oid).await?;
            tables.retain(|own| self.scope.catalog.table(own.table).is_some());
            infos.push(SubscriptionInfo { subscription, tables });
        }
        Ok(infos)
    }

    async fn prepared_transactions(&self) -> SqlResult<Vec<PreparedTransactionInfo>> {
        let listed = prepared::list(&*self.server.kv).await?;
        let infos = listed.into_iter().map(|own| PreparedTransactionInfo {
            transaction: own.txn.0,
            name: own.name,
            prepared: own.prepared_at,
            owner: own.owner,
            database: own.database,
        });
        Ok(infos.collect())
    }

    /// By table OID.
    pub(super) fn analyses(&self, context: &VirtualContext) -> HashMap<u32, Arc<Analysis>> {
        let (own, cache) = (self.core.uncommitted.lock(), &self.server.shared.statistics);
        cache.note_use();
        let tables = context.tables(&self.scope.catalog);
        tables.filter_map(|table| Some((table.oid, own.visible(cache, table.id)?))).collect()
    }

    /// Of the sequences that have given out a number.
    async fn sequence_states(&self, ctx: &ExecContext) -> SqlResult<HashMap<u32, SequenceState>> {
        let mut states = HashMap::new();
        for sequence in self.scope.catalog.sequences_of(self.scope.database) {
            let is_own = self.changed_sequences.contains(&sequence.oid);
            let (sequences, source) = (&self.server.sequences, self.source_of(sequence));
            let value = sequences.last_value(&*ctx.txn, sequence, is_own, source).await?;
            if let Some(last_value) = value {
                states.insert(sequence.oid, SequenceState { last_value, is_called: true });
            }
        }
        Ok(states)
    }

    /// The counters of all nodes, after a warning about those that are missing.
    pub(super) fn heard<T>(&self, (counted, unheard): (T, Unheard)) -> T {
        unheard.warn(&self.core, "statistics", "shown");
        counted
    }

    pub(super) fn session_infos(&self, locks: &Locks) -> Vec<SessionInfo> {
        let known = |micros: i64| (micros != 0).then_some(micros);
        let infos = locks.sessions().iter().map(|session| {
            let idle = session.state.starts_with("idle").then_some(("Client", "ClientRead"));
            let (state, queued) = session_core::shown_state(&session.state);
            // A statement on its own began its transaction.
            let begun = match (session.transaction_start, session.state.as_str()) {
                (0, "active" | session_core::HELD_BACK) => session.query_start,
                (begun, _) => begun,
            };
            SessionInfo {
                pid: session.pid,
                database: self.scope.catalog.database_named(&session.database).map_or(0, |d| d.oid),
                role: session.role,
                role_name: session.user.clone(),
                application_name: session.application_name.clone(),
                client_address: session.peer.map(|peer| peer.ip().to_string()),
                client_port: session.peer.map(|peer| i32::from(peer.port())),
                started: session.connected_at,
                transaction_started: known(begun),
                query_started: known(session.query_start),
                state_changed: known(session.state_change),
                state: state.to_owned(),
                query: session.query.clone(),
                query_id: None,
                wait_event: locks.wait_event(session.pid).or(queued).or(idle),
                transaction: locks.written_by(session),
            }
        });
        infos.collect()
    }
}

fn last_trace(core: &session_core::SessionCore) -> Vec<SpanInfo> {
    core.has_read_trace.store(core.effective().is_tracing, Ordering::Relaxed);
    core.last_trace.lock().as_deref().map(span_infos).unwrap_or_default()
}

/// They are computed from the texts, so that a running statement pays nothing for them. A text that was cut has none.
fn add_query_ids(sessions: &mut [SessionInfo]) {
    let mut ids = HashMap::new();
    for SessionInfo { query, query_id, .. } in sessions {
        let is_whole = query.len() + char::MAX_LEN_UTF8 <= QUERY_BYTES_MAX;
        *query_id = *ids.entry(&*query).or_insert_with(|| {
            let parsed =
                is_whole.then(|| syntax::parse_one(query, catalog::TABLE_OPTIONS).ok())??;
            Some(parsed.fingerprint.id).filter(|id| *id != 0)
        });
    }
}
