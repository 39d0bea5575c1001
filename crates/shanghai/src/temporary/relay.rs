//! Carries the connections from one node to another, as a network that can fail.
//!
//! A cut link holds all bytes, and delivers them when it heals, as TCP's retransmissions would. So the nodes notice a
//! partition only by their timeouts. A link to a dead node refuses connections, as its port would.

use super::process::ReservedPort;
use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

const CHUNK_BYTES_MAX: usize = 16 << 10;
/// In each direction of a connection. Beyond it the sender waits.
const CHUNKS_IN_FLIGHT_MAX: usize = 1024;

#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    pub is_cut: bool,
    /// In each direction.
    pub delay: Duration,
    pub is_target_dead: bool,
}

impl Link {
    fn refuses(&self) -> bool {
        self.is_target_dead && !self.is_cut
    }
}

/// Runs until the sender of `link` is dropped.
///
/// # Errors
/// Of the listener.
pub(super) async fn run(
    port: ReservedPort,
    target: SocketAddr,
    mut link: watch::Receiver<Link>,
) -> io::Result<()> {
    let (mut connections, shared) = (JoinSet::new(), link.clone());
    while until(&mut link, |link| !link.refuses()).await.is_ok() {
        let listener = TcpListener::bind(port.address).await?;
        loop {
            tokio::select! {
                accepted = listener.accept() => {
                    connections.spawn(carry(accepted?.0, target, shared.clone()));
                }
                Some(_) = connections.join_next() => {}
                _ = until(&mut link, Link::refuses) => break,
            }
        }
    }
    Ok(())
}

async fn until(
    link: &mut watch::Receiver<Link>,
    condition: impl Fn(&Link) -> bool,
) -> io::Result<Link> {
    link.wait_for(condition).await.map(|link| *link).map_err(io::Error::other)
}

/// Nodes do not half-close their connections, so the end of either direction ends both.
async fn carry(
    mut caller: TcpStream,
    target: SocketAddr,
    mut link: watch::Receiver<Link>,
) -> io::Result<()> {
    until(&mut link, |link| !link.is_cut).await?;
    let mut callee = TcpStream::connect(target).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let ((from_caller, to_caller), (from_callee, to_callee)) = (caller.split(), callee.split());
    tokio::select! {
        ended = carry_one_way(from_caller, to_callee, link.clone()) => ended,
        ended = carry_one_way(from_callee, to_caller, link) => ended,
    }
}

async fn carry_one_way(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut link: watch::Receiver<Link>,
) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::channel(CHUNKS_IN_FLIGHT_MAX);
    let read = async {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        loop {
            // The end travels as an empty chunk, so that it is cut and delayed too.
            let length = from.read(&mut buffer).await.unwrap_or(0);
            let chunk = (Instant::now(), Bytes::copy_from_slice(&buffer[..length]));
            if sender.send(chunk).await.is_err() || length == 0 {
                return std::future::pending().await;
            }
        }
    };
    let write = async {
        while let Some((sent, chunk)) = in_flight.recv().await {
            arrival(sent, &mut link).await?;
            if chunk.is_empty() {
                break;
            }
            to.write_all(&chunk).await?;
        }
        Ok::<(), io::Error>(())
    };
    tokio::select! {
        ended = write => ended,
        never = read => never,
    }
}

async fn arrival(sent: Instant, link: &mut watch::Receiver<Link>) -> io::Result<()> {
    loop {
        let due = sent + until(link, |link| !link.is_cut).await?.delay;
        if due <= Instant::now() {
            return Ok(());
        }
        tokio::select! {
            () = sleep_until(due) => {}
            _ = link.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::process::FREE_PORT;
    use super::*;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_link_holds_bytes_while_cut_delays_them_and_refuses_for_a_dead_node() {
        const WAIT: Duration = Duration::from_millis(100);
        let target = TcpListener::bind(FREE_PORT).await.unwrap();
        let port = ReservedPort::new(FREE_PORT).unwrap();
        let (address, (link, receiver)) = (port.address, watch::channel(Link::default()));
        tokio::spawn(run(port, target.local_addr().unwrap(), receiver));
        tokio::task::yield_now().await;
        let mut caller = TcpStream::connect(address).await.unwrap();
        let mut callee = target.accept().await.unwrap().0;

        link.send_modify(|link| link.is_cut = true);
        caller.write_u8(1).await.unwrap();
        assert!(timeout(WAIT, callee.read_u8()).await.is_err());
        link.send_replace(Link { delay: WAIT, ..Link::default() });
        assert_eq!(callee.read_u8().await.unwrap(), 1);

        let sent = Instant::now();
        callee.write_u8(2).await.unwrap();
        assert_eq!(caller.read_u8().await.unwrap(), 2);
        assert!(sent.elapsed() >= WAIT);

        drop(callee);
        link.send_modify(|link| link.is_target_dead = true);
        assert!(caller.read_u8().await.is_err());
        let refusal = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::ConnectionRefused);
    }
}
