//! Which datanode's gateway has the files of a writer.
//!
//! A client stays with its gateway until that fails, and then moves to the peer, which its pipelines name next. The first choice
//! is a rendezvous hash, so a new leader of the Ozone Managers repeats it.

use std::net::IpAddr;

use md5::{Digest, Md5};
use quick_cache::sync::Cache;

use crate::open_file::Holder;
use crate::ports::{Directory, Port};

const WRITERS_CACHED_MAX: usize = 131_072;

pub struct Writer {
    pub holder: Holder,
    /// 0 if the call does not name one.
    pub file_id: u64,
    /// The UUIDs of the ports that the client has failed to reach.
    pub excluded: Vec<String>,
}

/// See [`Port::position`].
type Position = (String, u32);

pub struct Assignments {
    clients: Cache<Holder, Position>,
    /// The files for which a client has excluded its gateway. Its other files stay there.
    files: Cache<(Holder, u64), Position>,
}

impl Default for Assignments {
    fn default() -> Self {
        Self { clients: Cache::new(WRITERS_CACHED_MAX), files: Cache::new(WRITERS_CACHED_MAX) }
    }
}

fn position(port: &Port) -> Position {
    let (host, data_port) = port.position();
    (host.to_owned(), data_port)
}

/// The ports from the one at `start`, or its successor, on.
fn ring<'a>(
    directory: &'a Directory,
    start: &Position,
) -> impl Iterator<Item = &'a Port> + use<'a> {
    let ports = directory.ports();
    let (before, rest) =
        ports.split_at(ports.partition_point(|it| it.position() < (&start.0, start.1)));
    rest.iter().chain(before)
}

impl Assignments {
    /// `None` if all gateways are among the `failed`.
    pub fn choose<'a>(
        &self,
        directory: &'a Directory,
        Writer { holder, file_id, excluded }: &Writer,
        client: IpAddr,
        failed: &[String],
    ) -> Option<&'a Port> {
        let rank = |port: &&Port| {
            let hash = Md5::new().chain_update(&holder.client).chain_update(&port.node.id.uuid);
            (port.is_on(client), <[u8; 16]>::from(hash.finalize()))
        };
        let first = || directory.ports().iter().max_by_key(rank).map(position);
        let is_alive = |port: &&Port| !failed.contains(&port.node.id.uuid);
        let own = ring(directory, &self.clients.get(holder).or_else(first)?).find(is_alive)?;
        self.clients.insert(holder.clone(), position(own));

        let file = (holder.clone(), *file_id);
        let moved = self.files.get(&file);
        let start = moved.clone().unwrap_or_else(|| position(own));
        let mut alive = ring(directory, &start).filter(is_alive).peekable();
        let nearest = *alive.peek()?;
        let port = alive.find(|port| !excluded.contains(&port.node.id.uuid)).unwrap_or(nearest);
        if moved.is_some() || port.position() != own.position() {
            self.files.insert(file, position(port));
        }
        Some(port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::Advertisement;

    const ELSEWHERE: u8 = 99;

    fn ip(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    fn directory(numbers: &[u8]) -> Directory {
        let port = |number: &u8| {
            let (host, datanode) = (ip(*number).to_string(), Some(number.to_string()));
            let advertised = Advertisement { host, datanode, ..Advertisement::default() };
            Port::new(advertised, (ip(*number), 9867).into(), None)
        };
        Directory::new(numbers.iter().map(port).collect())
    }

    fn writer(client: &str, file_id: u64, excluded: &[&str]) -> Writer {
        let holder = Holder { user: "alice".into(), client: client.to_owned() };
        Writer { holder, file_id, excluded: excluded.iter().map(ToString::to_string).collect() }
    }

    fn chosen(
        it: &Assignments,
        running: &[u8],
        writer: &Writer,
        host: u8,
        failed: &[&str],
    ) -> String {
        let failed: Vec<_> = failed.iter().map(ToString::to_string).collect();
        let directory = directory(running);
        let port = it.choose(&directory, writer, ip(host), &failed);
        port.map(|port| port.node.id.uuid.clone()).unwrap_or_default()
    }

    #[test]
    fn clients_are_spread_and_a_new_leader_chooses_the_same() {
        let all = |it: Assignments| {
            let of =
                |n: u32| chosen(&it, &[1, 2, 3], &writer(&n.to_string(), 1, &[]), ELSEWHERE, &[]);
            (0..30).map(of).collect::<Vec<_>>()
        };
        let first = all(Assignments::default());
        assert_eq!(first, all(Assignments::default()));
        assert!(["1", "2", "3"].iter().all(|uuid| first.iter().any(|it| it == uuid)));
    }

    #[test]
    fn a_client_stays_on_its_host_until_that_gateway_fails_and_then_with_the_peer() {
        let (it, writer) = (Assignments::default(), writer("client", 1, &[]));
        assert_eq!(chosen(&it, &[1, 2, 3], &writer, 3, &[]), "3");
        assert_eq!(chosen(&it, &[1, 2, 3], &writer, 3, &["3"]), "1");
        assert_eq!(chosen(&it, &[1, 2, 3, 4], &writer, 3, &[]), "1");
        assert_eq!(chosen(&it, &[2, 3], &writer, 3, &[]), "2");
        assert_eq!(chosen(&it, &[2, 3], &writer, 3, &["2", "3"]), "");
    }

    #[test]
    fn an_exclusion_moves_only_its_file() {
        let it = Assignments::default();
        let of =
            |file_id, excluded| chosen(&it, &[1, 2], &writer("client", file_id, excluded), 1, &[]);
        assert_eq!([of(7, &["1"]), of(7, &[]), of(8, &[])], ["2", "2", "1"]);
        assert_eq!(of(8, &["1", "2"]), "1");
    }
}
