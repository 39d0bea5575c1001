//! Stops serving clients, in steps that balancers and pools can follow.
//!
//! ```text
//! SIGTERM ─▶ grace period ─▶ connection timeout ─▶ transaction timeout ─▶ sessions are terminated
//!            /ready fails    the port is closed;    connections close when
//!                            pools move away        their transaction ends
//! ```
//!
//! The leaderships move at the start. The last two periods end as soon as no client is left. SIGINT waits only for running
//! statements, and a second signal waits for nothing.

use anyhow::Result;
use core_domain::NodeState;
use node::Components;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use wire::{Drain, Stage};

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same, once the sessions are being terminated.
const LAST_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// How the operator wants the node to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// SIGTERM
    Graceful,
    /// SIGINT
    Fast,
}

/// The signals that stop a node. None is lost once this exists.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// # Errors
    /// The handlers cannot be installed.
    pub fn listen() -> Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    pub async fn next(&mut self) -> Mode {
        tokio::select! {
            _ = self.terminate.recv() => Mode::Graceful,
            _ = self.interrupt.recv() => Mode::Fast,
        }
    }
}

/// Returns when `listener`, the task that serves clients and follows `drain`, has ended, and the other nodes have this
/// node's leaderships if they can take them.
///
/// # Errors
/// The listener's.
pub async fn drain_node(
    node: &Components,
    mode: Mode,
    mut signals: Signals,
    drain: &Drain,
    listener: JoinHandle<std::io::Result<()>>,
) -> Result<()> {
    let periods = Periods::of(node, mode);
    tracing::info!(?periods, "draining: a second signal ends all sessions at once");
    let timer = async {
        tokio::select! {
            () = periods.pass(mode, drain) => {}
            _ = signals.next() => tracing::info!("received a second signal"),
        }
        drain.enter(Stage::Terminate);
        std::future::pending().await
    };
    let work = async {
        let (served, _) = tokio::join!(listener, transfer_leaderships(node, drain));
        served??;
        node.coordinator.finish_commits().await;
        // It may have won an election meanwhile. A range with too many locks to transfer stays until they are released.
        while !transfer_leaderships(node, drain).await {
            if node.evaluator.locked_keys() == 0 || drain.has_reached(Stage::Terminate) {
                tracing::info!(
                    "failed to transfer every leadership before stopping: the other nodes will hold elections"
                );
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        outcome = work => outcome,
        never = timer => never,
    }
}

/// False if it has timed out.
async fn transfer_leaderships(node: &Components, drain: &Drain) -> bool {
    let is_late = async {
        drain.reached(Stage::Terminate).await;
        sleep(LAST_TRANSFER_TIMEOUT).await;
    };
    tokio::select! {
        () = node.coordinator.placement().leaders.give_leaders_away() => true,
        () = sleep(TRANSFER_TIMEOUT) => false,
        () = is_late => false,
    }
}

#[derive(Debug)]
struct Periods {
    grace: Duration,
    connections: Duration,
    transactions: Duration,
}

impl Periods {
    /// A period that was set applies to every SIGTERM. A default applies only if it can help a client.
    fn of(node: &Components, mode: Mode) -> Self {
        let settings = node.server.system_settings().borrow().clone();
        let period = |name, helps: bool| match mode {
            Mode::Graceful if helps || settings.is_set(name) => settings.duration(name),
            Mode::Graceful | Mode::Fast => Duration::ZERO,
        };
        // The clients of an edge node have no other node at their site.
        let has_peers = node.server.kv.edge().is_none()
            && node.membership.peers().iter().any(|peer| {
                peer.node != node.identity.node
                    && matches!(peer.state, NodeState::Live | NodeState::Suspect)
            });
        let has_clients = node.server.session_count() > 0;
        Self {
            grace: period("shutdown_grace_period", has_peers && has_clients),
            connections: period("shutdown_connection_timeout", has_peers),
            transactions: settings.duration("shutdown_transaction_timeout"),
        }
    }

    async fn pass(&self, mode: Mode, drain: &Drain) {
        sleep(self.grace).await;
        drain.enter(Stage::AwaitPools);
        sleep(self.connections).await;
        drain.enter(match mode {
            Mode::Graceful => Stage::AwaitTransactions,
            Mode::Fast => Stage::AwaitStatements,
        });
        sleep(self.transactions).await;
    }
}
