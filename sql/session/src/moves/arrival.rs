//! Completes a session that a ticket has reopened.
//!
//! ```text
//! resolve   abort the last commit, or learn that it has succeeded
//! restore   settings, roles, prepared statements, channels
//! arrive    claim the session from its last node ─▶ go on, replay, or stand in for the lost block
//! ```
//!
//! The claim comes last, so a session that only moves for balance stays intact if anything else fails.

use super::tickets::Reopened;
use crate::notify::QueuePlace;
use crate::session_core::proxied::Proxied;
use crate::session_core::seals::{Purpose, Sealed, cannot_move};
use crate::session_core::volatile::Piece;
use crate::state::Session;
use crate::state::exported::{Counters, Part};
use crate::state::named::NamedStatement;
use crate::state::transaction::{Loss, lost_transaction};
use core_domain::probes::CodeProbe;
use core_domain::{CommitPoint, TxnStatus};
use serde::{Deserialize, Serialize};
use settings::SavedSetting;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::TxnModes;

/// What a proxy has kept of a session.
#[derive(Debug, Serialize, Deserialize)]
pub struct Arrival {
    pub state: Vec<Sealed>,
    /// The client has had the notifications before this.
    pub queue_place: Option<QueuePlace>,
    pub transaction: Sequel,
    /// For the receipt.
    pub moves: u32,
    pub replays: u32,
}

/// What becomes of the session's transaction.
#[derive(Debug, Serialize, Deserialize)]
pub enum Sequel {
    /// There was none.
    Idle,
    /// Its commit has succeeded. With `opens_block`, the proxy repeats the COMMIT, which is to find an empty block.
    Committed { opens_block: bool },
    /// The proxy repeats it.
    Replayed { volatile: Vec<Sealed> },
    /// `block` is `None` if the client has seen no BEGIN.
    Lost { block: Option<Loss> },
}

impl Reopened {
    /// Takes over the causal `token`, and aborts the commit at `point`. Returns whether that has succeeded before.
    ///
    /// # Errors
    /// 58030; 08006 if the outcome is no longer known.
    pub async fn resolve_commit(&mut self, token: &str, point: Option<&Sealed>) -> SqlResult<bool> {
        self.session.accept_token(token).await?;
        let Some(point) = point else { return Ok(false) };
        let point = self.proxied()?.seals.open(Purpose::CommitPoint, point)?;
        let has_committed = self.abort_commit(&point).await?;
        CodeProbe::MovedSessionHadCommitted.reach_if(has_committed);
        self.session.publish_token();
        Ok(has_committed)
    }

    async fn abort_commit(&mut self, point: &CommitPoint) -> SqlResult<bool> {
        match self.session.server.kv.abort(point).await? {
            TxnStatus::Committed(at) => {
                self.session.causal.saw(&self.session.server, at);
                // Its own node may have had no time to tell the listeners.
                self.session.server.config.events.publish(core_domain::DomainEvent::Notified);
                Ok(true)
            }
            TxnStatus::RolledBack => Ok(false),
            TxnStatus::InProgress | TxnStatus::Unknown => Err(SqlError::fatal(
                sqlstate::CONNECTION_FAILURE,
                format!("the outcome of transaction {} is no longer known", point.txn.0),
            )),
        }
    }

    /// Call it after [`restore`](Self::restore).
    ///
    /// # Errors
    /// 28000 if the session has ended; 58030.
    pub async fn arrive(&mut self, arrival: Arrival) -> SqlResult<()> {
        let commits = self.session.server.claim(self.predecessor, self.proxied()?.address).await?;
        let label = match arrival.transaction {
            Sequel::Idle => "none",
            Sequel::Committed { opens_block } => {
                if opens_block {
                    self.session.begin(&TxnModes::default())?;
                }
                "committed"
            }
            Sequel::Replayed { volatile } => {
                self.prepare_replay(&volatile, &commits).await?;
                "replayed"
            }
            Sequel::Lost { block } => {
                if block.is_some() {
                    self.session.begin(&TxnModes::default())?;
                    (self.session.txn.failed, self.session.txn.loss) = (true, block);
                    self.proxied()?.gate.lock().has_effects = true;
                }
                "lost"
            }
        };
        if let Some(exported) = &mut self.session.exported {
            (exported.moves, exported.replays) = (arrival.moves, arrival.replays);
        }
        // Of planning its statements again.
        self.session.core.take_notices();
        self.session.server.monitor.metrics.arrivals.with_label_values(&[label]).inc();
        self.session.note_activity(self.session.txn.idle_state(), None);
        Ok(())
    }

    fn proxied(&self) -> SqlResult<&Proxied> {
        self.session
            .core
            .proxied
            .get()
            .map(|own| &**own)
            .ok_or_else(|| cannot_move("It has no proxy."))
    }

    /// # Errors
    /// 42501 if the session may no longer take its role; 58030.
    pub async fn restore(&mut self, arrival: &Arrival) -> SqlResult<()> {
        let (seals, mut counters) = (self.proxied()?.seals, Counters::default());
        for sealed in &arrival.state {
            match seals.open(Purpose::State, sealed)? {
                Part::Settings(saved) => self.restore_settings(saved).await?,
                Part::Counters(saved) => counters = saved,
                Part::Statement(name, saved) => {
                    drop(self.session.prepared.dormant.insert(name, saved))
                }
                Part::Channels(channels) => {
                    self.session.core.mailbox.set_channels(channels.clone());
                    let (listeners, place) = (&self.session.server.listeners, arrival.queue_place);
                    listeners
                        .rejoin(&self.session.core, self.session.database.oid, &channels, place)
                        .await?;
                }
            }
        }
        let mut names: Vec<String> = self.session.prepared.dormant.keys().cloned().collect();
        names.sort_unstable();
        for name in names {
            match self.session.revive_statement(&name).await {
                Err(error) if error.sqlstate == sqlstate::IO_ERROR => return Err(error),
                // The client gets that error when it uses the statement, as from a plan that has become invalid.
                Ok(()) | Err(_) => {}
            }
        }
        let mut sequences = self.session.core.sequences.lock();
        (sequences.current, sequences.last) = (counters.current.clone(), counters.last);
        drop(sequences);
        *self.session.core.random_state.lock() = counters.random;
        self.session.reporter().mark_exported(counters);
        self.session.core.settings.lock().take_changes();
        Ok(())
    }

    /// The session must still be allowed to take its roles.
    async fn restore_settings(&mut self, saved: Vec<SavedSetting>) -> SqlResult<()> {
        let values = |name: &str| {
            let found = saved.iter().find(|(own, ..)| own == name);
            found.map(|(_, reset, session)| (reset.clone(), session.clone())).unwrap_or_default()
        };
        let (catalog, (reset_role, role)) =
            (self.session.server.catalog.for_login().await?, values("role"));
        self.session.core.authorize_setting("role", reset_role.as_deref(), &catalog)?;
        self.session.core.set_session_user(
            values("session_authorization").1.as_deref(),
            false,
            &catalog,
        )?;
        self.session.core.authorize_setting("role", role.as_deref(), &catalog)?;
        self.session.core.settings.lock().restore(saved)?;
        self.session.renew_effective();
        Ok(())
    }

    /// A transaction that has committed, or was followed by one, does not give its values to another.
    async fn prepare_replay(
        &mut self,
        volatile: &[Sealed],
        commits: &[(i64, CommitPoint)],
    ) -> SqlResult<()> {
        let seals = self.proxied()?.seals;
        let pieces = volatile.iter().map(|sealed| seals.open(Purpose::Volatile, sealed));
        let pieces: Vec<Piece> = pieces.collect::<SqlResult<_>>()?;
        let Some(first) = pieces.first() else { return Ok(()) };
        for (started_at, point) in commits {
            if *started_at > first.started_at
                || *started_at == first.started_at && self.abort_commit(point).await?
            {
                return Ok(());
            }
        }
        CodeProbe::TransactionReplayed.reach();
        self.proxied()?.volatile.lock().replay(pieces);
        Ok(())
    }
}

impl Session {
    /// Plans a statement that has moved here with the session, if that has not succeeded yet.
    ///
    /// # Errors
    /// Those of planning; 0A000 if its columns have changed.
    pub async fn revive_statement(&mut self, name: &str) -> SqlResult<()> {
        let saved = self.prepared.dormant.get(name).filter(|_| !self.routines.is_nested());
        let Some(saved) = saved.cloned() else { return Ok(()) };
        let named =
            NamedStatement::restored(self.prepare(&saved.text, &saved.parameters).await?, &saved);
        if named.saved().results != saved.results {
            let message = "cached plan must not change result type";
            let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
            error.routine = Some("RevalidateCachedQuery");
            return self.noting(Err(error));
        }
        self.prepared.dormant.remove(name);
        self.prepared.by_name.insert(name.to_owned(), named);
        Ok(())
    }

    /// In a block that stands for a lost one, replaces the errors that say nothing of the loss.
    pub fn explain_loss(&mut self, error: &mut SqlError) {
        let Some(loss) = self.txn.loss else { return };
        if loss == Loss::Unreported || error.sqlstate == sqlstate::INVALID_SAVEPOINT_SPECIFICATION {
            *error = lost_transaction();
        }
        self.txn.loss = Some(Loss::Reported);
    }
}
