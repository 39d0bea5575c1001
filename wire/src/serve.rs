//! The listener: one task per client, a limit on how many, and an orderly end.

use crate::channel::{Channel, Stream};
use crate::config::{SOCKETS_BEYOND_LIMIT, WireConfig};
use crate::connection::Connection;
use crate::drain::{Drain, Stage};
use crate::listeners::{Listeners, Peer};
use crate::startup::{self, Door, Entry};
use core_domain::out_of_line;
use futures::future::BoxFuture;
use sql::SqlError;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tls::ServerTls;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Sockets beyond `connections_max` that are heard out, to be told so or to cancel a statement.
/// The listener holds one more while it waits for a place.
const REFUSALS_MAX: usize = SOCKETS_BEYOND_LIMIT - 1;
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long such a socket may stay silent once half of these places are taken.
const CROWDED_SILENCE: Duration = Duration::from_millis(100);
/// How long a client may take to read the last words of its session.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long terminated sessions get to release their locks and tell their clients.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves SQL on `listener` until `drain` begins, and returns once the sessions have ended. A client whose connection is closed
/// gets FATAL 57P01.
pub async fn serve(
    listener: impl Into<Listeners>,
    sql: Arc<sql::Server>,
    config: WireConfig,
    drain: Drain,
) -> io::Result<()> {
    let listener = listener.into();
    if listener.has_unix_socket() {
        sql.note_unix_socket();
    }
    let places = config.connections_max.min(Semaphore::MAX_PERMITS);
    let sessions = Arc::new(Semaphore::new(places));
    let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
    let door = Arc::new(Door { sql, config });
    let mut clients = JoinSet::new();
    loop {
        // Further clients wait in the kernel's backlog, which takes no descriptor of ours.
        let admitted = async {
            let (stream, peer) = listener.accept().await;
            let is_allowed = places - sessions.available_permits() < door.sql.max_connections();
            tokio::select! {
                biased;
                permit = acquire(&sessions), if is_allowed => (stream, peer, Ok(permit)),
                permit = acquire(&refusals) => (stream, peer, Err(permit)),
            }
        };
        tokio::pin!(admitted);
        let admitted = loop {
            tokio::select! {
                admitted = &mut admitted => break Some(admitted),
                Some(ended) = clients.join_next() => note(ended),
                () = drain.reached(Stage::AwaitPools) => break None,
            }
        };
        let Some((stream, peer, place)) = admitted else { break };
        let drain = drain.for_connection();
        match place {
            Ok(permit) => clients.spawn(boxed_client(door.clone(), stream, peer, drain, permit)),
            Err(permit) => clients.spawn(refusal(door.clone(), stream, peer, permit)),
        };
    }
    drop(listener);
    let stages = async {
        drain.reached(Stage::AwaitTransactions).await;
        door.sql.shut_down();
        drain.reached(Stage::Terminate).await;
        tracing::warn!(sessions = door.sql.session_count(), "terminating the remaining sessions");
        door.sql.terminate_all();
        tokio::time::sleep(TERMINATION_TIMEOUT).await;
    };
    let all_ended = async {
        while let Some(ended) = clients.join_next().await {
            note(ended);
        }
    };
    tokio::select! {
        biased;
        () = all_ended => door.sql.shut_down(),
        () = stages => {}
    }
    // A task that is computing ends only when its statement does.
    clients.shutdown().await;
    Ok(())
}

/// Before the node can serve: everybody who comes hears FATAL 57P03, until this is dropped.
pub async fn turn_everybody_away(listener: &Listeners, tls: &Arc<ServerTls>) -> Infallible {
    let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
    loop {
        let permit = acquire(&refusals).await;
        let (stream, peer) = listener.accept().await;
        let tls = tls.clone();
        tokio::spawn(async move {
            let error = SqlError::fatal("57P03", "the database system is starting up");
            if let Ok(Some(channel)) =
                timeout(REFUSAL_TIMEOUT, startup::hear_out(stream, peer, &tls)).await
            {
                refuse(channel, &error).await;
            }
            drop(permit);
        });
    }
}

async fn acquire(places: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    // Unconstrained: a free place must not look taken because the task has used up its budget.
    let permit = tokio::task::coop::unconstrained(places.clone().acquire_owned()).await;
    permit.expect("the semaphore is never closed")
}

fn note(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a client's task panicked");
    }
}

/// So that a connection's code is compiled in this crate, and not in each that awaits [`serve`].
fn boxed_client(
    door: Arc<Door>,
    stream: Stream,
    peer: Peer,
    drain: Drain,
    permit: OwnedSemaphorePermit,
) -> BoxFuture<'static, ()> {
    Box::pin(client(door, stream, peer, drain, permit))
}

async fn client(
    door: Arc<Door>,
    stream: Stream,
    peer: Peer,
    drain: Drain,
    _permit: OwnedSemaphorePermit,
) {
    if let Stream::Plain(stream) = &stream
        && let Err(error) = prepare_socket(stream)
    {
        tracing::debug!(%peer, %error, "socket options");
    }
    let startup =
        timeout(door.config.startup_timeout, out_of_line(|| door.enter(stream, peer, false)));
    let entry = tokio::select! {
        entry = startup => entry,
        () = drain.ends_wait(false) => return,
    };
    match entry {
        Ok(Entry::Ready(mut channel, opened)) => {
            channel.count_in(door.sql.metrics());
            tracing::debug!(%peer, "session begins");
            let core = opened.session.core().clone();
            let conversation = out_of_line(|| Connection::new(channel, opened, drain).run());
            // In this order, or a simulated session that blocks would leave its limit to the thread's other tasks.
            let conversation = sql::supervised_connection(core.consumer.clone(), conversation);
            let conversation = core.count_round_trips(conversation);
            core.limit_waits(conversation).await;
            tracing::debug!(%peer, "session ended");
        }
        // It has not logged in, so it stays no longer than a login may take. The proxy then connects again.
        Ok(Entry::Watch(mut channel)) => tokio::select! {
            biased;
            () = drain.reached(Stage::AwaitPools) => {}
            _ = timeout(door.config.startup_timeout, door.answer_pings(&mut channel)) => {}
        },
        Ok(Entry::Nobody) => {}
        Ok(Entry::Refused(mut channel, error)) => {
            channel.count_in(door.sql.metrics());
            out_of_line(|| refuse(channel, &error)).await;
        }
        Err(_) => tracing::debug!(%peer, "start-up took too long"),
    }
}

/// The house is full: cancel requests are served, everybody else hears so.
async fn refusal(door: Arc<Door>, stream: Stream, peer: Peer, permit: OwnedSemaphorePermit) {
    let is_crowded = permit.semaphore().available_permits() < REFUSALS_MAX / 2;
    let silence = if is_crowded { CROWDED_SILENCE } else { REFUSAL_TIMEOUT };
    if timeout(silence, stream.speaks()).await.is_err() {
        // Clients accept an error in place of any first answer.
        return refuse(Channel::new(stream), &startup::too_many_clients()).await;
    }
    match timeout(REFUSAL_TIMEOUT, door.enter(stream, peer, true)).await {
        Ok(Entry::Refused(mut channel, error)) => {
            channel.count_in(door.sql.metrics());
            refuse(channel, &error).await;
        }
        Ok(Entry::Watch(mut channel)) => {
            let _ = timeout(REFUSAL_TIMEOUT, door.answer_pings(&mut channel)).await;
        }
        Ok(Entry::Ready(..) | Entry::Nobody) | Err(_) => {}
    }
}

pub(crate) async fn refuse(mut channel: Channel, error: &SqlError) {
    channel.error(error);
    goodbye(channel).await;
}

pub(crate) async fn goodbye(channel: Channel) {
    let _ = timeout(GOODBYE_TIMEOUT, channel.close()).await;
}

/// No waiting for more to send; a peer whose machine is gone is noticed, and its locks come free.
pub(crate) fn prepare_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(Duration::from_secs(60))
        .with_interval(Duration::from_secs(10));
    socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
