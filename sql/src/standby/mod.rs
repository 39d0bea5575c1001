//! A standby cluster: a read-only copy of another cluster, which follows it and can take its place.
//!
//! ```text
//! state.rs      the stored record: primary, fenced or standby, and the position
//! protocol.rs   what a standby asks its primary, and the connection
//! primary.rs    the primary's answers, and its hold for each standby
//! setup.rs      makes a cluster a standby
//! follower.rs   the job: the first copy, then one interval after another
//! batch.rs      the transaction that applies them
//! promotion.rs  makes a standby a primary
//! fence.rs      stops a primary's writes for good
//! switch.rs     a planned switch
//! rejoin.rs     lets a former primary follow its successor
//! status.rs     what views, health and metrics show
//! ```
//!
//! `docs/design/standby.md` explains why this is safe.

mod batch;
mod fence;
mod follower;
mod primary;
mod promotion;
mod protocol;
mod rejoin;
mod setup;
mod state;
pub(crate) mod status;
mod switch;

pub(crate) use follower::StandbyJob;

use async_trait::async_trait;
use core_domain::{AuditKind, Feature};
use datum::Datum;
use expr::session_facts::StandbyCall;
use parking_lot::Mutex;
use session::Server;
use session::server::services::StandbyService;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use state::State;
use std::any::Any;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Standbys {
    /// As of a second ago. `None` while the cluster is writable.
    seen: Mutex<Option<State>>,
}

impl Standbys {
    fn of(server: &Server) -> &Self {
        let service = server.services.standbys.get().ok().map(|own| own as &dyn Any);
        service.and_then(|own| own.downcast_ref()).expect("`start` has registered the service")
    }
}

#[async_trait]
impl StandbyService for Standbys {
    async fn call(
        &self,
        server: &Arc<Server>,
        user: &str,
        call: StandbyCall<'_>,
    ) -> SqlResult<Vec<Row>> {
        if !matches!(call, StandbyCall::Status | StandbyCall::ReplayTime) {
            server.require_feature(Feature::Standbys)?;
        }
        let audit = |what: &str| server.audit(AuditKind::Backup, user.to_owned(), what.to_owned());
        let value = match call {
            StandbyCall::Status => return status::rows(server).await,
            StandbyCall::ReplayTime => time(State::read(server).await?.replay_time()),
            StandbyCall::Exchange(request) => primary::answer(server, user, request).await?.into(),
            StandbyCall::Follow { connection, delay, discards_writes } => {
                setup::follow(server, user, connection, delay, discards_writes).await?;
                audit("made the cluster follow a primary");
                Datum::void()
            }
            StandbyCall::Promote => {
                let taken = promotion::promote(server, None).await?;
                audit("promoted the cluster");
                time(taken)
            }
            StandbyCall::EndRecovery => {
                promotion::end_recovery(server).await?;
                audit("promoted the cluster");
                Datum::Bool(true)
            }
            StandbyCall::SwitchOver => {
                let taken = switch::switch_over(server).await?;
                audit("switched over to this cluster");
                time(taken)
            }
            StandbyCall::Forget(cluster) => {
                primary::forget(server, cluster).await?;
                audit("ended the hold of a standby");
                Datum::void()
            }
        };
        Ok(vec![vec![value]])
    }
}

fn time(micros: Option<i64>) -> Datum {
    micros.map_or(Datum::Null, Datum::Timestamptz)
}

/// 55000.
fn refusal(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// 72000: the standby can never go on from its position.
fn lost(reason: &str) -> SqlError {
    SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, format!("the standby is lost: {reason}"))
        .with_hint("Make a new, empty cluster the standby.")
}

/// 40001: another node or session has changed the state first.
fn overtaken() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the standby's state has changed meanwhile")
}
