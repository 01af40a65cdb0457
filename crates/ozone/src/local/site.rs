//! The configurations of a local cluster: one for each daemon and one for clients.

use std::fmt::Write as _;

use anyhow::Context;
use ozone_config::Configuration;

use crate::local::budgets;
use crate::local::listeners::{self, Pairs, SERVICE, port_of};
use crate::local::plan::{Plan, cannot_write, folder};
use crate::local::secure::Secure;

/// What a datanode leaves free; below it nothing is written.
pub const MIN_FREE_BYTES: u64 = 256 << 20;
/// The free space for a new pipeline. It is below [`MIN_FREE_BYTES`], so that one can be replaced for as long as the disk takes writes.
const LOG_FREE_MIN: &str = "128MB";

/// One configuration per daemon.
pub struct Sites {
    /// SCMs.
    pub scms: Vec<Configuration>,
    /// Ozone Managers.
    pub oms: Vec<Configuration>,
    /// Datanodes.
    pub datanodes: Vec<Configuration>,
    /// The S3 gateway.
    pub gateway: Configuration,
    /// The NBD server, if one is wanted.
    pub nbd: Option<Configuration>,
    /// The gateways for HDFS clients, unless the cluster is secure: they cannot use key files.
    pub hdfs: Option<Configuration>,
    /// The web console, unless the cluster uses Kerberos: it would need principals of its own.
    pub console: Option<Configuration>,
    /// Clients.
    pub client: Configuration,
}

/// Builds all configurations; nothing is written. `overrides` (`-D`) win.
///
/// # Errors
/// A port that was asked for is taken, or none is free.
pub fn prepare(
    plan: &mut Plan,
    secure: Option<&Secure>,
    has_nbd: bool,
    overrides: &[(String, String)],
) -> anyhow::Result<Sites> {
    let mut common = common(plan)?;
    common.extend(secure.iter().flat_map(|secure| secure.common.clone()));
    common.extend(overrides.iter().cloned());

    let with = |own: Vec<(&str, String)>| {
        let mut conf = Configuration::default();
        let own = own.into_iter().map(|(key, value)| (key.to_owned(), value));
        // What was asked for on the command line also wins over the daemon's own settings.
        let all = common.clone().into_iter().chain(own).chain(overrides.iter().cloned());
        for (key, value) in all {
            conf.set(key, value);
        }
        conf
    };
    let daemon = |own: Vec<(&str, String)>| {
        let keys = secure.iter().flat_map(|secure| &secure.daemons);
        let keys = keys.map(|(key, value)| (key.as_str(), value.clone()));
        let log = ("ozone.scm.datanode.ratis.volume.free-space.min", LOG_FREE_MIN.to_owned());
        with(own.into_iter().chain(keys).chain([log]).collect())
    };
    // Without these the daemons listen on every interface.
    let host = plan.host.to_string();
    let mut scms = Vec::new();
    for n in 1..=plan.scms.now {
        let mut own = vec![
            ("ozone.metadata.dirs", plan.path(&folder("scm", n.into()))),
            ("ozone.scm.client.bind.host", host.clone()),
            ("ozone.scm.block.client.bind.host", host.clone()),
            ("ozone.scm.datanode.bind.host", host.clone()),
            ("ozone.scm.security.service.bind.host", host.clone()),
            ("ozone.scm.http-bind-host", host.clone()),
        ];
        if plan.scms.now > 1 {
            own.push(("ozone.scm.node.id", format!("scm{n}")));
        }
        scms.push(daemon(own));
    }
    // The console logs in as the user who runs the cluster, and acts for its visitors.
    let [console_users, console_hosts] = ["users", "hosts"]
        .map(|list| format!("hadoop.proxyuser.{}.{list}", ozone_client::user::current()));
    let mut oms = Vec::new();
    for n in 1..=plan.oms.now {
        let mut own = vec![
            ("ozone.metadata.dirs", plan.path(&folder("om", n.into()))),
            ("ozone.om.http-bind-host", host.clone()),
            // For the HDFS gateway.
            ("ozone.fs.hsync.enabled", "true".to_owned()),
            ("ozone.hbase.enhancements.allowed", "true".to_owned()),
        ];
        if has_nbd {
            own.push(("hadoop.proxyuser.nbd.users", "*".to_owned()));
            own.push(("hadoop.proxyuser.nbd.hosts", format!("{host},127.0.0.1")));
        }
        if secure.is_some() {
            own.push((&console_users, "*".to_owned()));
            own.push((&console_hosts, format!("{host},127.0.0.1")));
        }
        if plan.oms.now > 1 {
            own.push(("ozone.om.node.id", format!("om{n}")));
            own.push(("ozone.om.grpc.port", plan.port(&port_of("om", n, "grpc"))?.to_string()));
        }
        oms.push(daemon(own));
    }
    let (gateway, client) = (daemon(Vec::new()), with(Vec::new()));
    let mut datanodes = Vec::new();
    for n in 1..=plan.datanodes {
        let mut own = vec![
            ("ozonide.datanode.bind.host", plan.host.to_string()),
            ("ozone.metadata.dirs", plan.path(&format!("dn{n}/metadata"))),
            ("ozone.scm.datanode.id.dir", plan.path(&format!("dn{n}/metadata"))),
            ("hdds.datanode.dir", plan.path(&format!("dn{n}/data"))),
            ("hdds.container.ratis.datanode.storage.dir", plan.path(&format!("dn{n}/ratis"))),
            ("hdds.datanode.http-bind-host", host.clone()),
            // Two hundredths of a large disk may be more than what is left of it.
            ("hdds.datanode.volume.min.free.space", MIN_FREE_BYTES.to_string()),
            ("hdds.datanode.volume.min.free.space.percent", "0".to_owned()),
            ("hdds.datanode.volume.min.free.space.hard.limit.percent", "0".to_owned()),
        ];
        for (key, name) in [
            ("hdds.container.ipc.port", "ipc"),
            ("hdds.container.ratis.ipc.port", "ratis"),
            ("hdds.container.ratis.admin.port", "ratis-admin"),
            ("hdds.container.ratis.server.port", "ratis-server"),
            ("hdds.container.ratis.datastream.port", "ratis-datastream"),
            ("hdds.datanode.replication.port", "replication"),
        ] {
            own.push((key, plan.port(&format!("dn{n}.{name}"))?.to_string()));
        }
        own.push(("hdds.datanode.client.address", plan.address(&format!("dn{n}.client"))?));
        // The first has the usual port; the others share its host.
        let http = plan.preferred_address(&format!("dn{n}.http"), 9882)?;
        own.push(("hdds.datanode.http-address", http));
        let https = plan.preferred_address(&format!("dn{n}.https"), 9883)?;
        own.push(("hdds.datanode.https-address", https));
        datanodes.push(daemon(own));
    }
    let nbd = has_nbd.then(|| of_nbd(plan)).transpose()?.map(daemon);
    let is_secure = client.boolean("ozone.security.enabled", false)?;
    let hdfs = (!is_secure).then(|| of_hdfs(plan)).transpose()?.map(daemon);
    let has_kerberos = hadoop_auth::method(&client)? == hadoop_auth::Method::Kerberos;
    let console = (!has_kerberos).then(|| of_console(plan, secure)).transpose()?.map(daemon);
    let mut sites = Sites { scms, oms, datanodes, gateway, nbd, hdfs, console, client };
    budgets::divide(&mut sites)?;
    Ok(sites)
}

fn of_console(
    plan: &mut Plan,
    secure: Option<&Secure>,
) -> anyhow::Result<Vec<(&'static str, String)>> {
    let mut datanodes = Vec::new();
    for n in 1..=plan.datanodes {
        for port in ["http", "https"] {
            datanodes.push(format!("dn{n}={}", plan.address(&format!("dn{n}.{port}"))?));
        }
    }
    let mut own = vec![
        ("ozonide.recon.local.datanodes", datanodes.join(",")),
        ("ozone.recon.http-address", plan.preferred_address("recon.http", 9888)?),
        ("ozone.recon.http-bind-host", plan.host.to_string()),
        ("ozone.recon.https-address", plan.preferred_address("recon.https", 9889)?),
        ("ozone.recon.https-bind-host", plan.host.to_string()),
    ];
    // The user who runs the cluster is one of its administrators.
    own.extend(secure.map(|_| (hadoop_auth::LOGIN_PRINCIPAL, ozone_client::user::current())));
    Ok(own)
}

fn of_hdfs(plan: &mut Plan) -> anyhow::Result<Vec<(&'static str, String)>> {
    Ok(vec![
        ("ozonide.hdfs.address", plan.preferred_address("hdfs", 8020)?),
        ("ozonide.hdfs.data-address", format!("{}:0", plan.host)),
        ("ozonide.hdfs.http.enabled", "false".to_owned()),
        ("ozonide.httpfs.http-address", plan.preferred_address("httpfs.http", 14000)?),
        ("ozonide.httpfs.https-address", plan.preferred_address("httpfs.https", 14001)?),
        ("httpfs.http.hostname", plan.host.to_string()),
    ])
}

fn of_nbd(plan: &mut Plan) -> anyhow::Result<Vec<(&'static str, String)>> {
    Ok(vec![
        ("ozonide.nbd.address", plan.preferred_address("nbd", 10809)?),
        (
            "ozonide.nbd.journal.dir",
            plan.directory().path().join("nbd-journals").display().to_string(),
        ),
        ("ozonide.nbd.http-address", plan.preferred_address("nbd.http", 19809)?),
        ("ozonide.nbd.http-bind-host", plan.host.to_string()),
        ("ozonide.nbd.https-address", plan.preferred_address("nbd.https", 19810)?),
        ("ozonide.nbd.https-bind-host", plan.host.to_string()),
    ])
}

/// Keeps the ports, and writes `conf/ozone-site.xml` and `conf/core-site.xml` for clients.
///
/// # Errors
/// A file cannot be written.
pub fn save(plan: &Plan, client: &Configuration) -> anyhow::Result<()> {
    plan.save()?;
    let (hadoop, ozone): (Pairs, Pairs) = client
        .written()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .partition(|(key, _)| key.starts_with("fs."));
    write_site(plan, "core-site.xml", &hadoop)?;
    write_site(plan, "ozone-site.xml", &ozone)
}

/// What clients and daemons share.
fn common(plan: &mut Plan) -> anyhow::Result<Pairs> {
    let replication = plan.datanodes.min(3);
    let factor = if replication == 3 { "THREE" } else { "ONE" };
    let (oms, scms) = (listeners::of_oms(plan)?, listeners::of_scms(plan)?);
    let om = if plan.oms.now > 1 { SERVICE.to_owned() } else { plan.address("om.rpc")? };
    let class = |name: &str| format!("org.apache.hadoop.fs.ozone.{name}");
    let pairs = [
        // So that `/` of `ozone fs` and `hdfs dfs` is the cluster; the classes are those of Ozone's jar for Hadoop.
        ("fs.defaultFS", format!("ofs://{om}")),
        ("fs.ofs.impl", class("RootedOzoneFileSystem")),
        ("fs.o3fs.impl", class("OzoneFileSystem")),
        ("fs.AbstractFileSystem.ofs.impl", class("RootedOzFs")),
        ("fs.AbstractFileSystem.o3fs.impl", class("OzFs")),
        ("ozone.s3g.http-address", plan.preferred_address("s3.http", 9878)?),
        ("ozone.s3g.http-bind-host", plan.host.to_string()),
        ("ozone.s3g.webadmin.http-address", plan.preferred_address("s3.pages", 19878)?),
        ("ozone.s3g.webadmin.http-bind-host", plan.host.to_string()),
        // They open where `ozone.http.policy` says so.
        ("ozone.s3g.https-address", plan.preferred_address("s3.https", 9879)?),
        ("ozone.s3g.https-bind-host", plan.host.to_string()),
        ("ozone.s3g.webadmin.https-address", plan.preferred_address("s3.pages.https", 19879)?),
        ("ozone.s3g.webadmin.https-bind-host", plan.host.to_string()),
        ("ozone.om.https-bind-host", plan.host.to_string()),
        ("ozone.scm.https-bind-host", plan.host.to_string()),
        ("hdds.datanode.https-bind-host", plan.host.to_string()),
        ("ozone.om.http-bind-host", plan.host.to_string()),
        ("ozone.scm.http-bind-host", plan.host.to_string()),
        ("hdds.datanode.http-bind-host", plan.host.to_string()),
        ("ozone.server.default.replication", factor.to_owned()),
        ("ozone.server.default.replication.type", "RATIS".to_owned()),
        ("hdds.scm.safemode.min.datanode", replication.to_string()),
        ("hdds.scm.wait.time.after.safemode.exit", "3s".to_owned()),
        ("hdds.heartbeat.interval", "1s".to_owned()),
        ("hdds.datanode.hostname", plan.host.to_string()),
        // Its address is to SCM the one it calls from: 127.0.0.1 for every loopback address.
        ("hdds.datanode.use.datanode.hostname", "true".to_owned()),
        // The archive would be on the same disk as om.db.
        ("ozonide.om.archive.enabled", "false".to_owned()),
        // A laptop's disk is shared with everything else on it.
        ("hdds.datanode.dir.du.reserved.percent", "0".to_owned()),
    ];
    let pairs = pairs.into_iter().map(|(key, value)| (key.to_owned(), value));
    // File systems ask for three replicas unless this says otherwise. It would override the replication of buckets.
    let single = (replication < 3).then(|| ("ozone.replication".to_owned(), factor.to_owned()));
    Ok(pairs.chain(single).chain(oms).chain(scms).collect())
}

/// Puts the file in place whole: a client that comes during a restart must not read half of it.
fn write_site(plan: &Plan, name: &str, pairs: &Pairs) -> anyhow::Result<()> {
    let path = plan.directory().path().join("conf").join(name);
    ozone_daemon::durable::replace(&path, site_xml(pairs).as_bytes())
        .with_context(|| cannot_write(&path))
}

fn site_xml(pairs: &Pairs) -> String {
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<configuration>\n");
    for (key, value) in pairs {
        let _ = writeln!(
            xml,
            "  <property><name>{}</name><value>{}</value></property>",
            escape(key),
            escape(value)
        );
    }
    xml.push_str("</configuration>\n");
    xml
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_site_file_for_clients_is_one_that_we_read_ourselves() {
        let dir = tempfile::tempdir().unwrap();
        let pairs = [("a.b".to_owned(), "1 < 2 & 3".to_owned())].into_iter().collect();
        std::fs::write(dir.path().join("ozone-site.xml"), site_xml(&pairs)).unwrap();
        let sources =
            ozone_config::Sources { directory: Some(dir.path().to_owned()), ..Default::default() };
        let conf = Configuration::load(&sources).unwrap();
        assert_eq!(conf.string("a.b", "").unwrap(), "1 < 2 & 3");
    }
}
