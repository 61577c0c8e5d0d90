//! The way of clients and mirrors to both clusters. The first byte of a connection stands in for the login.

use std::{io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use quorate_consensus::{
    NodeId,
    runtime::{Connection, Listener, Network},
};
use quorate_core::{
    broker::mirror_source::{MirrorSource, MirrorSources},
    protocol::batch::Batch,
    security::Principal,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, copy, duplex, split};

use super::{Side, Site, Sites};
use crate::invariants::mirrors::access;

/// The position of the message format in a batch.
const MAGIC_AT: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum User {
    /// A super user.
    Administrator,
    Application,
    /// The nodes of the other cluster.
    Mirror,
}

impl User {
    pub(crate) fn principal(self) -> Principal {
        Principal::user(&format!("{self:?}").to_lowercase())
    }
}

pub(crate) async fn read_login(connection: &mut Connection) -> Option<Principal> {
    let byte = connection.read_u8().await.ok()?;
    let users = [User::Administrator, User::Application, User::Mirror];
    users.into_iter().find(|user| *user as u8 == byte).map(User::principal)
}

/// The fate of a mirror's connections to a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Route {
    #[default]
    Intact,
    Refused,
    /// They lead to the mirror's own cluster.
    OtherCluster,
    /// New batches have a wrong checksum.
    Damaging,
    /// New batches have message format 1.
    Downconverting,
}

/// A machine with a route to each cluster.
pub(super) struct Interface {
    pub(super) sites: Arc<Sites>,
    pub(super) machine: String,
    pub(super) user: User,
}

impl Interface {
    /// Returns the name of the machine from which a node connects to its source.
    pub(super) fn of_mirror(node: NodeId) -> String {
        format!("mirror{node}")
    }
}

#[async_trait]
impl Network for Interface {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        let place = Side::BOTH.into_iter().find_map(|side| {
            Some((
                side,
                self.sites.topology(side).bootstrap_servers().iter().position(|server| server == endpoint)?,
            ))
        });
        let (side, at) = place.ok_or(io::ErrorKind::HostUnreachable)?;
        let route = || match self.user {
            User::Mirror => self.sites.lock().clusters.of(side).route,
            _ => Route::Intact,
        };
        let (route, side) = match route() {
            Route::Refused => return Err(io::ErrorKind::ConnectionRefused.into()),
            Route::OtherCluster => (Route::Intact, side.other()),
            route => (route, side),
        };
        let endpoint = self.sites.topology(side).bootstrap_servers().get(at).cloned().unwrap_or_default();
        let mut connection = self.sites.network(side).machine(&self.machine).connect(&endpoint).await?;
        connection.write_u8(self.user as u8).await?;
        if route == Route::Intact {
            return Ok(connection);
        }
        let (near, far) = duplex(1 << 20);
        let since_ms = self.sites.lock().clusters.of(side).route_since_ms;
        self.sites.tasks.spawn(async move { drop(corrupt(far, connection, route, since_ms).await) });
        Ok(Connection::Memory(near))
    }

    fn listen(&self, _: SocketAddr) -> io::Result<Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Forwards requests and responses, and changes the batches that were produced after `since_ms`.
async fn corrupt(client: DuplexStream, server: Connection, route: Route, since_ms: i64) -> io::Result<()> {
    let ((mut requests, mut to_client), (mut responses, mut to_server)) = (split(client), split(server));
    let respond = async {
        loop {
            let length = responses.read_u32().await?;
            let mut frame = vec![0; length as usize];
            responses.read_exact(&mut frame).await?;
            let positions = (0..frame.len()).filter_map(|at| {
                let (batch, _) = Batch::split_first(frame.get(at..)?).ok()?;
                // Producers have the right time. A batch that was copied intact does not change in a source.
                let is_new =
                    !batch.header().attributes.is_control() && batch.header().max_timestamp > since_ms;
                let position = if route == Route::Damaging { batch.bytes().len() - 1 } else { MAGIC_AT };
                (is_new && batch.check_crc().is_ok()).then_some(at + position)
            });
            for position in Vec::from_iter(positions) {
                frame.get_mut(position).into_iter().for_each(|byte| *byte ^= 3);
            }
            to_client.write_u32(length).await?;
            to_client.write_all(&frame).await?;
        }
    };
    tokio::select! { biased;
        copied = copy(&mut requests, &mut to_server) => copied.map(drop),
        result = respond => result,
    }
}

/// Each node has one source: the other cluster.
pub(super) struct SimulatedSources {
    pub(super) site: Site,
    pub(super) node: NodeId,
}

#[async_trait]
impl MirrorSources for SimulatedSources {
    async fn names(&self) -> Vec<String> {
        vec![self.site.side.other().name().to_owned()]
    }

    async fn open(&self, name: &str) -> Result<MirrorSource, String> {
        let (sites, source) = (self.site.sites.clone(), self.site.side.other());
        sites.lock().observed.report(access::check_source_name(name));
        if name != source.name() {
            return Err("the source is not defined".to_owned());
        }
        let network = Interface { sites, machine: Interface::of_mirror(self.node), user: User::Mirror };
        Ok(MirrorSource::new(self.site.sites.topology(source).bootstrap_servers(), Arc::new(network)))
    }
}
