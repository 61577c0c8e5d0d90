//! Reserves ports on loopback among all test processes.

use std::{
    collections::VecDeque,
    net::TcpListener,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

use parking_lot::Mutex;
use quorate_consensus::runtime::Rng;

/// The range is below the ephemeral ports.
const FIRST_PORT: u16 = 10_000;
const BLOCK_PORTS: u16 = 10;
const BLOCKS: u16 = 2_000;
/// A process that runs many tests releases its oldest blocks, each of which takes a descriptor.
const RESERVED_BLOCKS_MAX: usize = 400;

/// Finds `count` consecutive free ports and returns the first. No other test gets them, also while their node is stopped.
///
/// # Panics
/// If there are none.
#[must_use]
pub fn free_ports(count: u16) -> u16 {
    static RESERVED: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());
    let blocks = count.div_ceil(BLOCK_PORTS);
    for _ in 0..200 {
        let first = u16::try_from(Rng::system().below((BLOCKS - blocks).into())).expect("a block");
        let Some(reservations) = (first..first + blocks).map(reserve).collect::<Option<Vec<_>>>() else {
            continue;
        };
        let base = FIRST_PORT + first * BLOCK_PORTS;
        if (base..base + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            let mut reserved = RESERVED.lock();
            reserved.extend(reservations);
            let excess = reserved.len().saturating_sub(RESERVED_BLOCKS_MAX);
            reserved.drain(..excess);
            return base;
        }
    }
    panic!("no {count} consecutive free ports");
}

/// An abstract socket name is a lock that ends with its process, and leaves no file.
fn reserve(block: u16) -> Option<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("quorate-test-ports-{block}")).ok()?).ok()
}
