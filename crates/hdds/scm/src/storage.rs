//! SCM's `VERSION` file, which holds the cluster id, SCM id and layout version
//! (`SCMStorageConfig`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use hdds_client::addresses::{HostPort, ScmPort};
use hdds_client::scm::{ScmBlockClient, ScmClientSettings};
use hdds_client::security::{SecuritySettings, Service};
use ozone_config::Configuration;
use ozone_daemon::{directories, properties};
use scm_core::node::LAYOUT_VERSION;
use uuid::Uuid;

use crate::restore;
use crate::settings::{ScmSettings, raft_directory};

/// The setting that names the directory of `scm.db` and of the `VERSION` file.
pub(crate) const DB_DIRS: &str = "ozone.scm.db.dirs";
pub(crate) const CLUSTER_PREFIX: &str = "CID-";
/// The `VERSION` key of the cluster id.
pub(crate) const CLUSTER_ID: &str = "clusterID";
/// The `VERSION` key of this SCM's UUID.
pub(crate) const SCM_ID: &str = "scmUuid";
const NODE_TYPE: &str = "nodeType";
const LAYOUT: &str = "layoutVersion";
const SCM_HA: &str = "scmHA";
const FIRST_SCM: &str = "primaryScmNodeId";
/// The `VERSION` key which records that this SCM has had a Raft log. Java Ozone ignores it.
const HAS_RUN: &str = "ozonideHasRun";

/// The contents of the `VERSION` file that `scm --init` created or found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initialized {
    /// The cluster id, in the form `CID-<uuid>`.
    pub cluster_id: String,
    /// UUID of this SCM.
    pub scm_id: String,
    /// Layout of the data, [`LAYOUT_VERSION`] when new.
    pub layout_version: u32,
    /// The UUID of the SCM that created the Raft group: this SCM, or the one that it joins.
    pub first_scm: String,
    /// The path of the `VERSION` file.
    pub directory: PathBuf,
    /// Whether the `VERSION` file was newly created. If not, nothing was changed.
    pub created: bool,
    /// Whether this SCM has been started before.
    pub has_run: bool,
}

/// Prepares the directory of a new SCM and cluster. Does nothing when that was done before.
///
/// # Errors
/// The directory is not configured or cannot be written.
pub fn init(conf: &Configuration) -> anyhow::Result<Initialized> {
    init_with(conf, None)
}

/// Like [`init`], with an optional cluster id, which may omit the `CID-` prefix.
///
/// # Errors
/// See [`init`]; or the id is not a UUID.
pub fn init_with(conf: &Configuration, cluster_id: Option<&str>) -> anyhow::Result<Initialized> {
    let base = directories::metadata_directory(conf, DB_DIRS)?;
    if let Some(found) = read(conf, &base)? {
        return Ok(found);
    }
    let cluster = match cluster_id {
        Some(text) => text
            .trim_start_matches(CLUSTER_PREFIX)
            .parse()
            .with_context(|| format!("cluster id {text:?} is not a UUID"))?,
        None => Uuid::new_v4(),
    };
    create(&base, format!("{CLUSTER_PREFIX}{cluster}"), None)
}

/// Initializes the directory of an SCM that joins a running service. An initialized directory is
/// left unchanged.
///
/// # Errors
/// No other SCM responds, or the directory belongs to another cluster or cannot be written.
pub async fn bootstrap(conf: &Configuration) -> anyhow::Result<Initialized> {
    let settings = ScmSettings::read(conf)?;
    let others: Vec<HostPort> = settings
        .members
        .iter()
        .filter(|member| member.node.node != settings.own.node.node)
        .map(|member| member.node.require(ScmPort::BlockClient))
        .collect::<Result<_, _>>()?;
    if others.is_empty() {
        bail!(
            "ozone.scm.nodes.<service> lists no other SCM to join; initialize the first one with --init"
        );
    }
    let conf = &SecuritySettings::logged_in(conf, Service::Scm, &settings.host)?;
    let settings = ScmClientSettings::read(conf)?;
    let client = ScmBlockClient::of_nodes(others, settings, conf, &process_user())?;
    let info = client
        .get_agreed_scm_info()
        .await
        .context("failed to get the cluster id from the other SCMs")?;
    let base = directories::metadata_directory(conf, DB_DIRS)?;
    match read(conf, &base)? {
        Some(found)
            if found.cluster_id.trim_start_matches(CLUSTER_PREFIX)
                != info.cluster_id.trim_start_matches(CLUSTER_PREFIX) =>
        {
            bail!(
                "{} belongs to the cluster {}, but the other SCMs belong to {}; use another ozone.scm.db.dirs",
                found.directory.display(),
                found.cluster_id,
                info.cluster_id
            )
        }
        Some(found) => Ok(found),
        None => create(&base, info.cluster_id, Some(info.scm_id)),
    }
}

/// Whether this SCM is the one that begins the service (`ozone.scm.primordial.node.id`, a node id or
/// host), where there are several. `None` if the configuration leaves that open.
///
/// # Errors
/// The configuration does not say which SCM this is.
pub fn begins_service(conf: &Configuration) -> anyhow::Result<Option<bool>> {
    let Some(first) = conf.get("ozone.scm.primordial.node.id")? else {
        return Ok(None);
    };
    let settings = ScmSettings::read(conf)?;
    let names = [&settings.own.node.node, &settings.host];
    Ok((settings.members.len() > 1).then(|| names.into_iter().any(|name| *name == *first)))
}

/// Returns the user name that this SCM presents in RPC calls to other SCMs.
pub(crate) fn process_user() -> String {
    std::env::var("USER").unwrap_or_else(|_| "scm".to_owned())
}

/// Writes the `VERSION` file of a new SCM. `first` is the SCM that created the Raft group, if it is
/// another.
fn create(base: &Path, cluster_id: String, first: Option<String>) -> anyhow::Result<Initialized> {
    let scm_id = Uuid::new_v4().to_string();
    let first_scm = first.unwrap_or_else(|| scm_id.clone());
    let created = Initialized {
        cluster_id,
        first_scm: first_scm.clone(),
        scm_id: scm_id.clone(),
        layout_version: LAYOUT_VERSION,
        directory: version_file(base),
        created: true,
        has_run: false,
    };
    let pairs = [
        (NODE_TYPE, "SCM".to_owned()),
        (CLUSTER_ID, created.cluster_id.clone()),
        (SCM_ID, scm_id),
        ("cTime", ozone_daemon::now_ms().to_string()),
        (LAYOUT, LAYOUT_VERSION.to_string()),
        (SCM_HA, "true".to_owned()),
        (FIRST_SCM, first_scm),
    ];
    let pairs: BTreeMap<String, String> =
        pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    properties::write(&version_file(base), &pairs)
        .with_context(|| format!("failed to write {}", version_file(base).display()))?;
    Ok(created)
}

/// Writes the file of an SCM with a new id, whose tables come from a backup with this layout.
pub(crate) fn create_restored(
    base: &Path,
    cluster_id: &str,
    layout: u32,
) -> anyhow::Result<Initialized> {
    let created = create(base, cluster_id.to_owned(), None)?;
    update(&created.directory, |pairs| drop(pairs.insert(LAYOUT.to_owned(), layout.to_string())))?;
    Ok(Initialized { layout_version: layout, ..created })
}

/// The `VERSION` file of an initialized SCM.
///
/// # Errors
/// There is none, or it is of another kind or a newer layout.
pub fn require(conf: &Configuration) -> anyhow::Result<(PathBuf, Initialized)> {
    let base = directories::metadata_directory(conf, DB_DIRS)?;
    let Some(found) = read(conf, &base)? else {
        bail!(
            "SCM is not initialized: {} is missing; run `ozone scm --init` first, or `ozone scm --bootstrap` to join \
             or replace a member of a running service",
            version_file(&base).display()
        );
    };
    if found.layout_version > LAYOUT_VERSION {
        bail!(
            "{} has layout version {}, but this release supports up to {LAYOUT_VERSION}; run newer software",
            found.directory.display(),
            found.layout_version
        );
    }
    Ok((base, found))
}

/// The Raft group of a cluster.
///
/// # Errors
/// The cluster id is not `CID-<uuid>`.
pub fn raft_group(cluster_id: &str) -> anyhow::Result<Uuid> {
    cluster_id
        .trim_start_matches(CLUSTER_PREFIX)
        .parse()
        .with_context(|| format!("cluster id {cluster_id:?} of VERSION is not CID-<uuid>"))
}

fn version_file(base: &Path) -> PathBuf {
    base.join("scm/current/VERSION")
}

/// Raises the layout version in the `VERSION` file to `version`. It is never lowered.
///
/// # Errors
/// The file cannot be read or written.
pub fn raise_layout(path: &Path, version: u32) -> anyhow::Result<()> {
    update(path, |pairs| {
        let known = pairs.get(LAYOUT).and_then(|text| text.parse::<u32>().ok()).unwrap_or(0);
        if known < version {
            pairs.insert(LAYOUT.to_owned(), version.to_string());
        }
    })
}

/// Records in `VERSION` that this SCM has a Raft log, also for a cluster that predates SCM HA.
/// Otherwise a Java SCM would create another log (`StorageContainerManager.initializeRatis`).
///
/// # Errors
/// The file cannot be read or written.
pub fn record_ha_enabled(path: &Path, scm_id: &str) -> anyhow::Result<()> {
    update(path, |pairs| {
        pairs.insert(HAS_RUN.to_owned(), "true".to_owned());
        if pairs.get(SCM_HA).is_none_or(|value| !value.eq_ignore_ascii_case("true")) {
            pairs.insert(SCM_HA.to_owned(), "true".to_owned());
            pairs.insert(FIRST_SCM.to_owned(), scm_id.to_owned());
        }
    })
}

fn update(path: &Path, change: impl FnOnce(&mut BTreeMap<String, String>)) -> anyhow::Result<()> {
    let found =
        properties::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    let before = found.unwrap_or_default();
    let mut pairs = before.clone();
    change(&mut pairs);
    if pairs != before {
        properties::write(path, &pairs)
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

/// Reads the `VERSION` file, if it exists. A file torn by a power failure is completed and
/// rewritten.
fn read_whole(
    conf: &Configuration,
    path: &Path,
) -> anyhow::Result<Option<BTreeMap<String, String>>> {
    let found = properties::read_torn(path)
        .with_context(|| format!("failed to read {}", path.display()))?;
    let Some(mut pairs) = found else { return Ok(None) };
    // Discard ids that were truncated mid-line, and the NUL bytes that some file systems leave.
    let is_id = |key: &str, text: &str| {
        let text = if key == CLUSTER_ID { text.strip_prefix(CLUSTER_PREFIX) } else { Some(text) };
        text.is_some_and(|text| text.parse::<Uuid>().is_ok())
    };
    if [CLUSTER_ID, SCM_ID].iter().all(|key| pairs.contains_key(*key))
        && pairs.contains_key(NODE_TYPE)
    {
        return Ok(Some(pairs));
    }
    pairs.retain(|key, value| match key.as_str() {
        CLUSTER_ID | SCM_ID => is_id(key, value),
        _ => !key.contains('\0') && !value.contains('\0'),
    });
    if !restore::complete(&mut pairs, &raft_directory(conf)?) {
        bail!(
            "{} is corrupt, and the cluster id cannot be recovered from the Raft log: restore the file from a backup, or write clusterID and scmUuid into it; clusterID is also in the VERSION files of the datanodes",
            path.display()
        );
    }
    let id = pairs.get(SCM_ID).cloned().unwrap_or_default();
    for (key, value) in [
        (NODE_TYPE, "SCM".to_owned()),
        ("cTime", ozone_daemon::now_ms().to_string()),
        (LAYOUT, LAYOUT_VERSION.to_string()),
        (SCM_HA, "true".to_owned()),
        (FIRST_SCM, id),
    ] {
        pairs.entry(key.to_owned()).or_insert(value);
    }
    properties::write(path, &pairs)
        .with_context(|| format!("failed to write {}", path.display()))?;
    tracing::warn!(
        path = %path.display(),
        layout = %pairs.get(LAYOUT).map_or("", String::as_str),
        "rebuilt a corrupt VERSION file from the Raft log; if the layout version was lost, that of this release is used"
    );
    Ok(Some(pairs))
}

pub(crate) fn read(conf: &Configuration, base: &Path) -> anyhow::Result<Option<Initialized>> {
    let path = version_file(base);
    let Some(pairs) = read_whole(conf, &path)? else { return Ok(None) };
    let value = |key: &str| {
        pairs
            .get(key)
            .cloned()
            .with_context(|| format!("{} is corrupt: it has no {key}", path.display()))
    };
    if value(NODE_TYPE)? != "SCM" {
        bail!("{} belongs to a {}, not to an SCM", path.display(), value(NODE_TYPE)?);
    }
    let layout_version = match pairs.get(LAYOUT) {
        Some(text) => text
            .parse()
            .with_context(|| format!("{}: invalid layoutVersion {text:?}", path.display()))?,
        None => 0,
    };
    Ok(Some(Initialized {
        cluster_id: value(CLUSTER_ID)?,
        first_scm: pairs.get(FIRST_SCM).cloned().map_or_else(|| value(SCM_ID), Ok)?,
        scm_id: value(SCM_ID)?,
        layout_version,
        directory: path,
        created: false,
        has_run: pairs.contains_key(HAS_RUN),
    }))
}
