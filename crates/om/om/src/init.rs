//! `ozone om --init`: the directory of a new Ozone Manager.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, bail};
use futures_util::future::BoxFuture;
use hdds_client::scm::ScmBlockClient;
use hdds_client::security::{SecuritySettings, Service};
use om_core::FeatureLevel;
pub(crate) use om_core::command::server::finalize::LAYOUT_VERSION;
use om_core::tables;
use ozone_config::Configuration;
use ozone_daemon::properties;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use uuid::Uuid;

use crate::archive::{DEFAULT_MARK, archives_by_default};
use crate::ids::now_ms;
use crate::settings::Settings;
use crate::users;

/// What `om --init` did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Initialized {
    /// The cluster id.
    pub cluster_id: String,
    /// The UUID of this OM.
    pub om_id: String,
    /// Whether the `VERSION` file was newly created.
    pub is_new: bool,
}

/// The `VERSION` key for [`Version::release_level`]. Java Ozone ignores it.
const RELEASE_LEVEL: &str = "ozonideReleaseLevel";

/// The contents of `om/current/VERSION`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version {
    /// The cluster id.
    pub cluster_id: String,
    /// The UUID of this OM.
    pub om_id: String,
    /// The layout version of the OM's directory.
    pub layout: u32,
    /// The highest feature level of the newest release that has run on the directory, if it has recorded that.
    pub release_level: FeatureLevel,
}

/// Asks SCM for the cluster and writes `om/current/VERSION`. A directory that belongs to the same
/// cluster is left as it is; a file that a power cut tore is completed.
///
/// # Errors
/// SCM does not answer, or the directory belongs to another cluster or node.
pub fn init(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Initialized>> {
    // Boxed: compiled here once, and not again in every crate that awaits it.
    Box::pin(prepare(conf))
}

async fn prepare(conf: &Configuration) -> anyhow::Result<Initialized> {
    let settings = Settings::read(conf)?;
    let conf = &SecuritySettings::logged_in(conf, Service::OzoneManager, &settings.rpc.host)?;
    let scm = ScmBlockClient::from_conf(conf, &users::process_user())?;
    let info = scm.get_agreed_scm_info().await.context("failed to get the cluster id from SCM")?;
    let path = version_path(&settings.directory);
    if is_torn(&settings)? {
        complete(
            &settings,
            info.cluster_id.clone(),
            archives_by_default(conf, &settings.service).await,
        )?;
    }
    if let Some(version) = read_version(&settings)? {
        if version.cluster_id != info.cluster_id {
            bail!(
                "cluster id mismatch: {} belongs to the cluster {}, but SCM to {}; check the SCM address and ozone.om.db.dirs",
                path.display(),
                version.cluster_id,
                info.cluster_id
            );
        }
        let Version { cluster_id, om_id, .. } = version;
        return Ok(Initialized { cluster_id, om_id, is_new: false });
    }
    let archives = archives_by_default(conf, &settings.service).await;
    let pairs = new_version(&settings, info.cluster_id.clone(), LAYOUT_VERSION, archives);
    let om_id = pairs["omUuid"].clone();
    properties::write(&path, &pairs).with_context(|| format!("writing {}", path.display()))?;
    Ok(Initialized { cluster_id: info.cluster_id, om_id, is_new: true })
}

/// Writes the file for a restored `om.db`. Without a `layout` it is that of the database, or of this software.
pub(crate) fn write_restored(
    settings: &Settings,
    cluster_id: &str,
    layout: Option<u32>,
    archives: bool,
) -> anyhow::Result<()> {
    let layout =
        layout.or(upgraded_to(&settings.directory.join("om.db"))?).unwrap_or(LAYOUT_VERSION);
    let path = version_path(&settings.directory);
    let pairs = new_version(settings, cluster_id.to_owned(), layout, archives);
    properties::write(&path, &pairs).with_context(|| format!("writing {}", path.display()))
}

fn new_version(
    settings: &Settings,
    cluster_id: String,
    layout: u32,
    archives: bool,
) -> BTreeMap<String, String> {
    let pairs = [
        ("nodeType", "OM".to_owned()),
        ("clusterID", cluster_id),
        ("cTime", now_ms().to_string()),
        ("omUuid", Uuid::new_v4().to_string()),
        ("nodeId", settings.node.clone()),
        ("layoutVersion", layout.to_string()),
        (RELEASE_LEVEL, FeatureLevel::CURRENT.to_string()),
    ];
    let mark = archives.then(|| (DEFAULT_MARK, "true".to_owned()));
    pairs.into_iter().chain(mark).map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Whether `om/current/VERSION` is there and a power cut left it empty, or without its end.
///
/// # Errors
/// The file cannot be read.
pub(crate) fn is_torn(settings: &Settings) -> anyhow::Result<bool> {
    let path = version_path(&settings.directory);
    let found = properties::read_torn(&path);
    let found = found.with_context(|| format!("reading {}", path.display()))?;
    let Some(pairs) = found else { return Ok(false) };
    let is_whole = pairs.contains_key("clusterID")
        && value::<Uuid>(&pairs, "omUuid").is_some()
        && (!pairs.contains_key("layoutVersion")
            || value::<u32>(&pairs, "layoutVersion").is_some());
    Ok(match pairs.get("nodeType") {
        Some(kind) => kind == "OM" && !is_whole,
        None => true,
    })
}

/// Rebuilds a torn `VERSION` file from SCM's cluster id and the layout version in `om.db`, if an
/// upgrade recorded one.
fn complete(settings: &Settings, cluster_id: String, archives: bool) -> anyhow::Result<()> {
    let path = version_path(&settings.directory);
    // A line may be truncated, so only values that have no other source are reused.
    let left = properties::read_torn(&path)?.unwrap_or_default();
    let layout = match value(&left, "layoutVersion") {
        Some(layout) => layout,
        None => upgraded_to(&settings.directory.join("om.db"))?.unwrap_or(LAYOUT_VERSION),
    };
    let mut pairs = new_version(settings, cluster_id, layout, archives);
    if let Some(id) = value::<Uuid>(&left, "omUuid") {
        pairs.insert("omUuid".to_owned(), id.to_string());
    }
    properties::write(&path, &pairs).with_context(|| format!("writing {}", path.display()))?;
    tracing::warn!(
        path = %path.display(),
        layout,
        "rebuilt the corrupt VERSION file from SCM and om.db; if no layout version was recorded, that of this release is \
         used"
    );
    Ok(())
}

/// The layout that an upgrade left in the database.
pub(crate) fn upgraded_to(database: &Path) -> anyhow::Result<Option<u32>> {
    if !database.join("CURRENT").exists() {
        return Ok(None);
    }
    layout_of(&RocksStore::open_read_only(database, &tables::ALL, &RocksSettings::default())?)
}

/// Returns the layout version stored in the database. Only an upgrade writes one.
pub(crate) fn layout_of(store: &dyn Store) -> anyhow::Result<Option<u32>> {
    let row = store.get(tables::ALL[tables::META_SLOT], tables::LAYOUT_VERSION_KEY)?;
    Ok(row.and_then(|text| std::str::from_utf8(&text).ok()?.parse().ok()))
}

/// Parses the value of `key`. Returns `None` if it is missing or malformed.
fn value<T: FromStr>(pairs: &BTreeMap<String, String>, key: &str) -> Option<T> {
    pairs.get(key)?.parse().ok()
}

/// Reads and checks `om/current/VERSION`; `None` before `--init`.
///
/// # Errors
/// The file belongs to another kind of daemon, another node, or a newer version.
pub fn read_version(settings: &Settings) -> anyhow::Result<Option<Version>> {
    let path = version_path(&settings.directory);
    let Some(pairs) = properties::read(&path)? else { return Ok(None) };
    let field = |key: &str| {
        let value = pairs.get(key).cloned();
        value.with_context(|| format!("{} has no {key}", path.display()))
    };
    if field("nodeType")? != "OM" {
        bail!("{} does not belong to an Ozone Manager", path.display());
    }
    let layout: u32 = match pairs.get("layoutVersion") {
        Some(text) => text.parse().with_context(|| format!("layoutVersion {text:?}"))?,
        None => 0,
    };
    if layout > LAYOUT_VERSION {
        bail!(
            "{} has layout version {layout}, but this release supports up to {LAYOUT_VERSION}; use the newer release that \
             wrote it",
            path.display()
        );
    }
    if let Some(node) = pairs.get("nodeId").filter(|node| **node != settings.node) {
        bail!(
            "node id mismatch: {} belongs to node {node}, but the configured id is {}",
            path.display(),
            settings.node
        );
    }
    let release_level = FeatureLevel::from_number(value(&pairs, RELEASE_LEVEL).unwrap_or(0));
    Ok(Some(Version {
        cluster_id: field("clusterID")?,
        om_id: field("omUuid")?,
        layout,
        release_level,
    }))
}

/// Writes the layout version that an upgrade ends with.
///
/// # Errors
/// The file is gone, or cannot be written.
pub(crate) fn set_layout_version(directory: &Path, layout: u32) -> anyhow::Result<()> {
    edit(directory, "layoutVersion", layout)
}

/// Records that this release has run on the directory.
///
/// # Errors
/// The file is gone, or cannot be written.
pub(crate) fn record_release(directory: &Path) -> anyhow::Result<()> {
    edit(directory, RELEASE_LEVEL, FeatureLevel::CURRENT.number())
}

fn edit(directory: &Path, key: &str, number: u32) -> anyhow::Result<()> {
    let path = version_path(directory);
    let mut pairs = properties::read(&path)?
        .with_context(|| format!("{} is missing; run `ozone om --init`", path.display()))?;
    pairs.insert(key.to_owned(), number.to_string());
    properties::write(&path, &pairs).with_context(|| format!("writing {}", path.display()))
}

pub(crate) fn version_path(directory: &Path) -> PathBuf {
    directory.join("om/current/VERSION")
}
