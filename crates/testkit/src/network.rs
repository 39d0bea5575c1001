//! A network that tests cut, slow down and make lossy while nodes run on it.
//!
//! Nodes that share a loopback device cannot be parted. Here each has a network namespace of its own, with
//! one device whose other end is a file (TUN). A switch in this process reads IP packets from these files and
//! writes them to others:
//!
//! ```text
//!  node 0, 10.77.0.1 ── tun0 ──┐
//!  node 1, 10.77.0.2 ── tun0 ──┼── switch: links[from][to] is open, cut, slow or lossy
//!  node 2, 10.77.0.3 ── tun0 ──┘
//!
//!  network.around(2, Link::Cut)       2 | 1: the others still hear each other
//!  network.set(0, 1, Link::Cut)       one way: 1 does not hear 0, and is heard
//!  network.everywhere(Link::Open)     healed
//! ```
//!
//! A node and its clients run [`Network::inside`] a namespace, whose own loopback is never cut. Namespaces
//! have no names here: each ends with its last process, and tests that were killed are in nobody's way.
//!
//! Not here: packets that come twice or overtake each other.

use crate::random::Random;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// What a TUN device sends at most, unless it is told otherwise.
const PACKET_BYTES_MAX: usize = 1500;
/// On their way over one link. More are lost, as at any router.
const QUEUE_PACKETS_MAX: usize = 10_000;

/// What becomes of packets from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Open,
    Cut,
    /// Each comes so much later.
    Slow(Duration),
    /// So many of a hundred are lost.
    Lossy(u64),
    /// The sender has so many bits a second for all its narrow links together; packets queue up.
    Narrow(u64),
}

/// Some nodes' namespaces and the switch between them. All links are open at first.
pub struct Network {
    /// Ends first: it reads what the namespaces send.
    _switch: Runtime,
    namespaces: Vec<File>,
    links: Arc<Mutex<Links>>,
}

struct Links {
    /// By sender, then receiver.
    links: Vec<Vec<Link>>,
    random: Random,
    /// Every packet sent since [`Network::start_capture`].
    capture: Option<Vec<u8>>,
}

type Devices = Arc<[AsyncFd<File>]>;

impl Network {
    /// # Panics
    /// Without root's rights, which `unshare --map-root-user` gives, or without the command `ip`.
    pub fn new(nodes: usize) -> Self {
        let mut switch = tokio::runtime::Builder::new_multi_thread();
        let switch = switch.worker_threads(1).enable_all().build().expect("a runtime");
        let made: io::Result<Vec<(File, File)>> = (0..nodes).map(new_namespace).collect();
        let made = made.expect("namespaces, as root or under unshare --map-root-user");
        let (namespaces, devices): (Vec<File>, Vec<File>) = made.into_iter().unzip();
        let devices: Devices = {
            let _context = switch.enter();
            devices.into_iter().map(|device| watch(device).expect("a device")).collect()
        };
        let links = vec![vec![Link::Open; nodes]; nodes];
        let links = Arc::new(Mutex::new(Links { links, random: Random::new(1), capture: None }));
        for from in 0..nodes {
            switch.spawn(receive(from, devices.clone(), links.clone()));
        }
        Self { _switch: switch, namespaces, links }
    }

    pub fn nodes(&self) -> Range<usize> {
        0..self.namespaces.len()
    }

    /// What becomes of packets from one node to another, from now on.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        self.links.lock().links[from][to] = link;
    }

    /// The same for all packets from and to `node`.
    pub fn around(&self, node: usize, link: Link) {
        for other in self.nodes() {
            self.set(node, other, link);
            self.set(other, node, link);
        }
    }

    pub fn everywhere(&self, link: Link) {
        self.nodes().for_each(|node| self.around(node, link));
    }

    pub fn start_capture(&self) {
        self.links.lock().capture = Some(Vec::new());
    }

    /// Ends the capture, and returns its packets one after another.
    pub fn take_capture(&self) -> Vec<u8> {
        self.links.lock().capture.take().expect("a capture was started")
    }

    /// Calls `act` as if on the node's own machine. Sockets that it opens and processes that it starts
    /// belong there for good.
    pub fn inside<T: Send>(&self, node: usize, act: impl FnOnce() -> T + Send) -> T {
        let namespace = &self.namespaces[node];
        let enter_and_act = || {
            #[allow(unsafe_code)]
            // SAFETY: setns(2) takes two integers and touches no memory of ours.
            let entered = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
            assert_eq!(entered, 0, "{}", io::Error::last_os_error());
            act()
        };
        // Only this thread changes its namespace, and it ends here.
        std::thread::scope(|scope| scope.spawn(enter_and_act).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Where the others reach a node.
pub fn address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, 1 + node as u8)
}

/// Takes what a node sends.
async fn receive(from: usize, devices: Devices, links: Arc<Mutex<Links>>) {
    let queues: Vec<mpsc::Sender<(Instant, Vec<u8>)>> = (0..devices.len())
        .map(|to| {
            let (queue, packets) = mpsc::channel(QUEUE_PACKETS_MAX);
            tokio::spawn(deliver(packets, to, devices.clone()));
            queue
        })
        .collect();
    let mut buffer = [0; PACKET_BYTES_MAX];
    // When the packets that are queued for narrow links will have left.
    let mut busy_until = Instant::now();
    loop {
        let read = devices[from].async_io(Interest::READABLE, |mut file| file.read(&mut buffer));
        let Ok(length) = read.await else { return };
        let packet = &buffer[..length];
        let Some(to) = receiver(packet, devices.len()) else { continue };
        let delay = {
            let Links { links, random, capture } = &mut *links.lock();
            if let Some(capture) = capture {
                capture.extend(packet);
            }
            match links[from][to] {
                Link::Open => Duration::ZERO,
                Link::Slow(delay) => delay,
                Link::Narrow(bits_per_second) => {
                    let takes =
                        Duration::from_secs_f64(8.0 * length as f64 / bits_per_second as f64);
                    busy_until = busy_until.max(Instant::now()) + takes;
                    busy_until.saturating_duration_since(Instant::now())
                }
                Link::Lossy(percent) if random.below(100) >= percent => Duration::ZERO,
                Link::Lossy(_) | Link::Cut => continue,
            }
        };
        let _ = queues[to].try_send((Instant::now() + delay, packet.to_vec()));
    }
}

/// Hands packets over when they are due, in their order.
async fn deliver(mut packets: mpsc::Receiver<(Instant, Vec<u8>)>, to: usize, devices: Devices) {
    while let Some((due, packet)) = packets.recv().await {
        // Any sleep takes a millisecond.
        if due > Instant::now() {
            tokio::time::sleep_until(due).await;
        }
        let _ = devices[to].get_ref().write(&packet);
    }
}

/// The node that a packet is for.
fn receiver(packet: &[u8], nodes: usize) -> Option<usize> {
    // RFC 791, 3.1: the version is in the first four bits, the destination in bytes 16 to 19.
    let to = packet.get(16..20).filter(|_| packet[0] >> 4 == 4)?;
    (0..nodes).find(|node| address(*node).octets() == to)
}

/// A namespace with loopback and a device that has the node's address; both as files.
fn new_namespace(node: usize) -> io::Result<(File, File)> {
    let make = move || {
        #[allow(unsafe_code)]
        // SAFETY: unshare(2) takes an integer and touches no memory of ours.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
            return Err(io::Error::last_os_error());
        }
        let device = open_tun()?;
        let address = format!("address add {}/24 dev tun0", address(node));
        for arguments in ["link set lo up", &address, "link set tun0 up"] {
            let done = Command::new("ip").args(arguments.split(' ')).status()?;
            if !done.success() {
                return Err(io::Error::other(format!("ip {arguments}: {done}")));
            }
        }
        Ok((File::open("/proc/thread-self/ns/net")?, device))
    };
    // Threads have namespaces, and keep them.
    std::thread::spawn(make).join().expect("nothing in it panics")
}

/// A new device, the first one here: `tun0`.
fn open_tun() -> io::Result<File> {
    let mut options = File::options();
    let options = options.read(true).write(true).custom_flags(libc::O_NONBLOCK);
    let device = options.open("/dev/net/tun")?;
    #[allow(unsafe_code)]
    // SAFETY: an ifreq is plain data, for which zeros are valid; the kernel writes nothing beyond it.
    let made = unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
        libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &mut request)
    };
    if made == 0 { Ok(device) } else { Err(io::Error::last_os_error()) }
}

fn watch(device: File) -> io::Result<AsyncFd<File>> {
    #[allow(unsafe_code)]
    // SAFETY: a File has one descriptor, from when it is opened until it is dropped.
    let watched = unsafe { AsyncFd::register(device) };
    Ok(watched?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;
    use std::time::Instant;

    /// How many of `count` packets arrive, and how long the first one takes.
    fn send(sockets: &[UdpSocket], from: usize, to: usize, count: u32) -> (u32, Duration) {
        let started = Instant::now();
        let receiver = sockets[to].local_addr().unwrap();
        for _ in 0..count {
            sockets[from].send_to(b"x", receiver).unwrap();
        }
        let (mut arrived, mut first) = (0, None);
        while sockets[to].recv(&mut [0]).is_ok() {
            first.get_or_insert(started.elapsed());
            arrived += 1;
        }
        (arrived, first.unwrap_or_default())
    }

    #[test]
    fn packets_meet_what_their_link_has_for_them() {
        let network = Network::new(3);
        let bind = |node| {
            let socket = network.inside(node, || UdpSocket::bind((address(node), 0)).unwrap());
            socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
            socket
        };
        let sockets: Vec<UdpSocket> = network.nodes().map(bind).collect();
        let arrived = |from, to| send(&sockets, from, to, 100).0;
        assert_eq!(arrived(0, 1), 100);
        network.set(0, 1, Link::Cut);
        assert_eq!((arrived(0, 1), arrived(1, 0), arrived(0, 2)), (0, 100, 100));
        network.around(2, Link::Cut);
        assert_eq!((arrived(2, 0), arrived(0, 2), arrived(1, 0)), (0, 0, 100));
        network.everywhere(Link::Lossy(20));
        let some = arrived(0, 1);
        assert!((60..100).contains(&some), "{some}");
        network.everywhere(Link::Slow(Duration::from_millis(50)));
        let (all, first) = send(&sockets, 0, 1, 100);
        assert_eq!(all, 100);
        assert!(first >= Duration::from_millis(50), "{first:?}");
        network.everywhere(Link::Open);
        assert_eq!(arrived(0, 2), 100);
    }
}
