//! Paths and ports of a local cluster. Ports are chosen once and kept in the data directory, so that addresses stay valid over restarts,
//! unless another program has taken one meanwhile.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as SocketName, UnixDatagram};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use ozone_daemon::properties;
use tokio::net::TcpSocket;

use crate::local::RunArgs;
use crate::local::directory::Directory;

/// Below what Linux and macOS give to outgoing connections: a restart finds these free again.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// Members of a service.
#[derive(Clone, Copy)]
pub struct Count {
    pub now: u16,
    /// Those that start as members; the others join them. None in a new cluster.
    pub before: u16,
}

/// In the folder of the first Ozone Manager: how many are in the Raft group. After an interrupted start, the number of
/// folders may be another.
const OM_MEMBERS: &str = "om/members";

impl Count {
    /// `members`: how many have joined, where that is known better than by their folders.
    fn new(
        directory: &Path,
        (kind, what): (&str, &str),
        asked: Option<u16>,
        members: Option<u16>,
    ) -> anyhow::Result<Self> {
        let folders = count(|n| directory.join(folder(kind, n)));
        let before = members.unwrap_or(folders);
        let known = before.max(folders);
        let now = asked.unwrap_or(known.max(1));
        if now < known {
            bail!(
                "this cluster has {known} {what}, and {now} might not form a quorum: omit --{kind}, or delete \
                 all data and create a new cluster with --format always"
            );
        }
        Ok(Self { now, before })
    }

    fn of_scms(directory: &Path, asked: Option<u16>) -> anyhow::Result<Self> {
        let initialized = count(|n| directory.join(folder("scm", n)).join("scm/current/VERSION"));
        Self::new(directory, ("scm", "SCMs"), asked, Some(initialized))
    }

    fn of_oms(directory: &Path, asked: Option<u16>) -> anyhow::Result<Self> {
        let recorded = properties::read(&directory.join(OM_MEMBERS))?;
        let members = recorded.and_then(|pairs| pairs.get("count")?.parse().ok());
        Self::new(directory, ("om", "Ozone Managers"), asked, members)
    }
}

/// How many of the paths for 1, 2, … exist in a row.
fn count(path: impl Fn(usize) -> PathBuf) -> u16 {
    u16::try_from((1..).take_while(|n| path(*n).exists()).count()).unwrap_or(u16::MAX)
}

/// Where everything is.
pub struct Plan {
    /// Listens and is advertised.
    pub host: Ipv4Addr,
    /// Number of datanodes.
    pub datanodes: u16,
    /// SCMs and Ozone Managers.
    pub scms: Count,
    pub oms: Count,
    directory: Directory,
    ports: BTreeMap<String, u16>,
    /// Ports that were asked for, with their options: no other will do.
    asked: BTreeMap<&'static str, (u16, &'static str)>,
    /// A port of 0 was asked for: then no other is the usual one either.
    random: bool,
    /// Where the search for free ports begins.
    first: u16,
    /// One for each chosen port: see [`reserve`].
    reservations: BTreeMap<u16, UnixDatagram>,
    /// One for each port in use: see [`hold`].
    held: BTreeMap<u16, TcpSocket>,
}

impl Plan {
    /// Takes the ports of last time.
    ///
    /// # Errors
    /// `--host` is not an address of this machine, or the file of ports cannot be read.
    pub fn new(args: &RunArgs, directory: Directory) -> anyhow::Result<Self> {
        let host = host(&args.host)?;
        let kept = properties::read(&directory.ports_file())?.unwrap_or_default();
        let scms = Count::of_scms(directory.path(), args.scm)?;
        let oms = Count::of_oms(directory.path(), args.om)?;
        // The ports of all datanodes are recorded before the first one starts, unlike their folders.
        let number = |name: &String| name.strip_prefix("dn")?.split_once('.')?.0.parse().ok();
        let datanodes = args.datanodes.or(kept.keys().filter_map(number).max()).unwrap_or(3);
        let ports = kept.into_iter().filter_map(|(name, port)| Some((name, port.parse().ok()?)));
        let asked = [
            ("scm.client", (args.scm_port, "--scm-port")),
            ("om.rpc", (args.om_port, "--om-port")),
        ];
        Ok(Self {
            host,
            datanodes,
            scms,
            oms,
            directory,
            ports: ports.collect(),
            asked: asked.into_iter().filter(|(_, (port, _))| *port != 0).collect(),
            random: args.scm_port == 0 || args.om_port == 0,
            first: (uuid::Uuid::new_v4().as_u128() % u128::from(PORTS.end - PORTS.start)) as u16,
            reservations: BTreeMap::new(),
            held: BTreeMap::new(),
        })
    }

    /// The data directory.
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Gives the data directory back.
    pub fn into_directory(self) -> Directory {
        self.directory
    }

    /// The port of a listener: the one asked for, else that of last time, else a free one.
    ///
    /// # Errors
    /// The one asked for is taken, or none is free.
    pub fn port(&mut self, name: &str) -> anyhow::Result<u16> {
        self.port_or(name, None)
    }

    fn port_or(&mut self, name: &str, preferred: Option<u16>) -> anyhow::Result<u16> {
        if let Some((port, option)) = self.asked.get(name) {
            self.held.insert(*port, self.hold_asked(*port, option)?);
            self.ports.insert(name.to_owned(), *port);
            return Ok(*port);
        }
        let kept = self.ports.remove(name);
        let preferred = preferred.filter(|_| !self.random);
        let (first, count) = (self.first, PORTS.end - PORTS.start);
        let any = (0..count).map(|n| PORTS.start + (first + n) % count);
        let (port, socket) = kept
            .or(preferred)
            .into_iter()
            .chain(any)
            .find_map(|port| Some((port, self.hold_if_free(port).filter(|_| self.claim(port))?)))
            .with_context(|| format!("failed to find a free port on {}", self.host))?;
        self.held.insert(port, socket);
        self.ports.insert(name.to_owned(), port);
        Ok(port)
    }

    fn hold_if_free(&self, port: u16) -> Option<TcpSocket> {
        let is_planned = self.ports.values().any(|taken| *taken == port)
            || self.asked.values().any(|(taken, _)| *taken == port);
        if is_planned { None } else { hold((self.host, port).into()).ok() }
    }

    /// False if a cluster that is starting at the same time has chosen the port.
    fn claim(&mut self, port: u16) -> bool {
        if self.reservations.contains_key(&port) {
            return true;
        }
        match reserve(self.host, port) {
            Ok(reservation) => self.reservations.insert(port, reservation).is_none(),
            // A sandbox may forbid such sockets.
            Err(error) => error.kind() != ErrorKind::AddrInUse,
        }
    }

    fn hold_asked(&self, port: u16, option: &str) -> anyhow::Result<TcpSocket> {
        let address = SocketAddr::from((self.host, port));
        match hold(address) {
            Ok(socket) => Ok(socket),
            Err(error) if error.kind() == ErrorKind::AddrInUse => bail!(
                "port {port} of {} is already in use, perhaps by another cluster; stop that one, or choose \
                 another port with {option} (0: any free port)",
                self.host
            ),
            Err(error) => Err(error).with_context(|| {
                format!("failed to listen on {address}; choose another port with {option}")
            }),
        }
    }

    /// `host:port` of a listener that has a usual port: the first time it is that one if it is free and ports are not random.
    ///
    /// # Errors
    /// See [`Self::port`].
    pub fn preferred_address(&mut self, name: &str, preferred: u16) -> anyhow::Result<String> {
        let port = self.port_or(name, Some(preferred))?;
        Ok(format!("{}:{port}", self.host))
    }

    /// `host:port` of a listener.
    ///
    /// # Errors
    /// See [`Self::port`].
    pub fn address(&mut self, name: &str) -> anyhow::Result<String> {
        let port = self.port(name)?;
        Ok(format!("{}:{port}", self.host))
    }

    /// A directory of a daemon.
    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Records that the first `members` Ozone Managers are in the Raft group, or begin it together.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn record_oms(&self, members: usize) -> anyhow::Result<()> {
        let path = self.directory.path().join(OM_MEMBERS);
        let pairs = BTreeMap::from([("count".to_owned(), members.to_string())]);
        properties::write(&path, &pairs).with_context(|| cannot_write(&path))
    }

    /// Keeps the ports for the next start.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self) -> anyhow::Result<()> {
        let ports = self.ports.iter().map(|(name, port)| (name.clone(), port.to_string()));
        let path = self.directory.ports_file();
        properties::write(&path, &ports.collect()).with_context(|| cannot_write(&path))
    }
}

/// Fails if a server could not bind the address. While the socket exists, Linux gives the port to no outgoing
/// connection; an option or a data directory of format 1 can name one in the ephemeral range. The socket does not
/// listen, so the daemon can bind the port too.
fn hold(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Keeps other local clusters off a port while its daemon does not listen. An abstract socket name belongs to the network namespace, as the
/// port does, and ends with its process.
fn reserve(host: Ipv4Addr, port: u16) -> std::io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketName::from_abstract_name(format!("ozone-local/{host}:{port}"))?)
}

/// The folder of an SCM or Ozone Manager, counted from 1.
pub fn folder(kind: &str, n: usize) -> String {
    if n == 1 { kind.to_owned() } else { format!("{kind}{n}") }
}

/// What is said of a file that cannot be written.
pub fn cannot_write(path: &Path) -> String {
    format!("failed to write {}", path.display())
}

/// The address behind `--host`.
fn host(text: &str) -> anyhow::Result<Ipv4Addr> {
    let found = (text, 0).to_socket_addrs().ok().and_then(|mut found| {
        found.find_map(|address| match address.ip() {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        })
    });
    let host = found.with_context(|| format!("--host {text:?} has no IPv4 address"))?;
    TcpListener::bind((host, 0))
        .with_context(|| format!("--host {text:?} is not an address of this machine"))?;
    Ok(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(home: &tempfile::TempDir, words: &[&str]) -> anyhow::Result<Plan> {
        let mut args = RunArgs::of(words);
        args.data_dir = Some(home.path().to_owned());
        Plan::new(&args, Directory::claim(&args)?)
    }

    /// A port that somebody listens on.
    fn taken() -> (TcpListener, u16) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    #[test]
    fn ports_stay_those_of_last_time() {
        let home = tempfile::tempdir().unwrap();
        let mut first = plan(&home, &["--om-port", "0"]).unwrap();
        let ports = ["om.rpc", "dn1.ratis", "dn2.ratis"].map(|name| first.port(name).unwrap());
        assert!(ports[0] != ports[1] && ports[1] != ports[2] && ports[0] != ports[2]);
        first.save().unwrap();
        drop(first);
        let mut second = plan(&home, &["--om-port", "0"]).unwrap();
        assert_eq!(
            ["om.rpc", "dn1.ratis", "dn2.ratis"].map(|name| second.port(name).unwrap()),
            ports
        );
    }

    #[test]
    fn clusters_that_start_at_the_same_time_get_different_ports() {
        let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [mut one, mut other] = homes.each_ref().map(|home| plan(home, &[]).unwrap());
        other.first = one.first;
        assert_ne!(one.port("om.http").unwrap(), other.port("om.http").unwrap());
    }

    #[test]
    fn an_ephemeral_port_is_held_until_its_daemon_listens() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("ports"), format!("om.http={}\n", taken().1)).unwrap();
        let mut plan = plan(&home, &[]).unwrap();
        let address = SocketAddr::from((plan.host, plan.port("om.http").unwrap()));
        let outgoing = TcpSocket::new_v4().unwrap();
        assert_eq!(outgoing.bind(address).unwrap_err().kind(), ErrorKind::AddrInUse);
        TcpListener::bind(address).unwrap();
    }

    #[test]
    fn a_port_that_another_program_took_meanwhile_is_replaced() {
        let home = tempfile::tempdir().unwrap();
        let (_listener, port) = taken();
        std::fs::write(home.path().join("ports"), format!("om.http={port}\n")).unwrap();
        assert_ne!(plan(&home, &[]).unwrap().port("om.http").unwrap(), port);
    }

    #[test]
    fn a_port_that_was_asked_for_and_is_taken_is_named_with_its_option() {
        let home = tempfile::tempdir().unwrap();
        let (_listener, port) = taken();
        let mut plan = plan(&home, &["--om-port", &port.to_string()]).unwrap();
        let rejection = plan.port("om.rpc").unwrap_err().to_string();
        assert!(
            rejection.contains(&port.to_string()) && rejection.contains("--om-port"),
            "{rejection}"
        );
    }

    #[test]
    fn a_host_is_an_address_or_a_name_of_this_machine() {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(plan(&home, &["--host", "localhost"]).unwrap().host, Ipv4Addr::LOCALHOST);
        let rejection = plan(&home, &["--host", "::1"]).err().unwrap().to_string();
        assert!(rejection.contains("has no IPv4 address"), "{rejection}");
    }

    #[test]
    fn a_member_whose_first_start_was_interrupted_still_has_to_join() {
        let home = tempfile::tempdir().unwrap();
        plan(&home, &[]).unwrap().record_oms(1).unwrap();
        for folder in ["scm/scm/current", "scm2", "om2", "om3"] {
            std::fs::create_dir_all(home.path().join(folder)).unwrap();
        }
        std::fs::write(home.path().join("scm/scm/current/VERSION"), "").unwrap();
        let Plan { scms, oms, .. } = plan(&home, &[]).unwrap();
        assert_eq!([(scms.before, scms.now), (oms.before, oms.now)], [(1, 2), (1, 3)]);
    }
}
