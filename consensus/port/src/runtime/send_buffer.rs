//! The size of a socket's send buffer, which limits the bytes that a connection sends in one round trip.

use std::{fs, sync::LazyLock};

use socket2::SockRef;
use tokio::net::TcpStream;

/// The kernel doubles it. That is more than a response to a follower.
const REQUESTED_BYTES_MAX: usize = 8 << 20;

/// Sets a fixed size if the system permits a larger one than it would choose by itself.
pub(super) fn enlarge(stream: &TcpStream) {
    static BYTES: LazyLock<Option<usize>> = LazyLock::new(|| {
        let read = |name| fs::read_to_string(format!("/proc/sys/net/{name}")).ok();
        requested_bytes(&read("core/wmem_max")?, &read("ipv4/tcp_wmem")?)
    });
    if let Some(bytes) = *BYTES {
        // The buffer stays as it was.
        let _ = SockRef::from(stream).set_send_buffer_size(bytes);
    }
}

fn requested_bytes(wmem_max: &str, tcp_wmem: &str) -> Option<usize> {
    let last = |text: &str| text.split_whitespace().next_back()?.parse::<usize>().ok();
    let bytes = last(wmem_max)?.min(REQUESTED_BYTES_MAX);
    (2 * bytes > last(tcp_wmem)?).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fixed_size_never_is_below_the_automatic_one() {
        let automatic = "4096\t16384\t4194304\n";
        assert_eq!(requested_bytes("212992\n", automatic), None);
        assert_eq!(requested_bytes("4194304\n", automatic), Some(4 << 20));
        assert_eq!(requested_bytes("134217728\n", automatic), Some(8 << 20));
        assert_eq!(requested_bytes("134217728\n", "4096 16384 67108864\n"), None);
        assert_eq!(requested_bytes("", automatic), None);
    }
}
