//! Finds the container directories and the databases of a datanode's volumes.

use std::cell::OnceCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use container_store::container::descriptor_path;
use container_store::{StoreSettings, is_bare, tables};
use hdds_types::ContainerId;
use ozone_cli::Failure;
use ozone_cli::output::stderr_line;
use ozone_config::Configuration;
use ozone_daemon::properties;
use ozone_host::Host;

use crate::database::Database;

pub(super) struct Volumes {
    /// Sorted by id.
    pub containers: Vec<ContainerDir>,
    /// Volumes that failed to be listed.
    pub failed: usize,
}

pub(super) struct ContainerDir {
    pub id: u64,
    pub dir: PathBuf,
    pub volume: Rc<Volume>,
}

pub(super) struct Volume {
    /// The UUID of its datanode.
    pub datanode: String,
    /// The `container.db` of schema V3.
    pub database_path: PathBuf,
    database: OnceCell<Result<Rc<Database>, String>>,
}

impl Volume {
    pub fn database(&self) -> Result<Rc<Database>, Failure> {
        let open = || Database::open(&self.database_path, &tables::ALL);
        let opened = self.database.get_or_init(|| open().map(Rc::new).map_err(|e| e.to_string()));
        opened.clone().map_err(Failure::new)
    }
}

impl Volumes {
    pub fn find(conf: &Configuration) -> Result<Self, Failure> {
        // Nothing here is in the metadata directory.
        let settings = StoreSettings::load(conf, PathBuf::new())?;
        let mut volumes = Self { containers: Vec::new(), failed: 0 };
        for root in settings.volumes.iter().map(|volume| &volume.root) {
            if let Err(error) = volumes.add(&root.join("hdds"), &settings.database_dirs) {
                stderr_line!(
                    "Failed to read volume {} of hdds.datanode.dir: {error}",
                    root.display()
                );
                volumes.failed += 1;
            }
        }
        volumes.containers.sort_by_key(|container| container.id);
        Ok(volumes)
    }

    fn add(&mut self, hdds: &Path, database_dirs: &[PathBuf]) -> Result<(), Failure> {
        let file = hdds.join("VERSION");
        let version = properties::read(&file).map_err(|error| Failure::file(&file, &error))?;
        let version = version.unwrap_or_default();
        let property = |name: &str| {
            let value = version.get(name);
            value.ok_or_else(|| {
                Failure::new(format!("{} is missing or has no {name}", file.display()))
            })
        };
        let (cluster, storage) = (property("clusterID")?, property("storageID")?);
        // Before SCM HA, the directory had the id of the SCM instead of the cluster's.
        let top = Some(hdds.join(cluster)).filter(|top| top.is_dir());
        let top = match top {
            Some(top) => top,
            None => directories(hdds)?
                .into_iter()
                .find(|top| top.join("current").is_dir())
                .unwrap_or(hdds.join(cluster)),
        };
        let database = |top: &Path| top.join(storage).join("container.db");
        let mut elsewhere = database_dirs.iter().map(|dir| database(&dir.join("db").join(cluster)));
        let volume = Rc::new(Volume {
            datanode: property("datanodeUuid")?.clone(),
            database_path: elsewhere.find(|path| path.exists()).unwrap_or_else(|| database(&top)),
            database: OnceCell::new(),
        });
        let current = top.join("current");
        if !current.exists() {
            return Ok(());
        }
        let host = Host::default();
        for group in directories(&current)? {
            for dir in directories(&group)? {
                // The descriptor is checked first, because `is_bare` may list all block files.
                if let Some(id) = dir.file_name().and_then(|name| name.to_str()?.parse().ok())
                    && (descriptor_path(&dir, ContainerId(id)).exists() || !is_bare(&host, &dir))
                {
                    self.containers.push(ContainerDir { id, dir, volume: Rc::clone(&volume) });
                }
            }
        }
        Ok(())
    }
}

fn directories(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    Ok(entries(path)?.into_iter().filter(|path| path.is_dir()).collect())
}

/// The entries of a directory, sorted.
pub(super) fn entries(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    let listed = fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(|error| Failure::file(path, &error))?;
    paths.sort();
    Ok(paths)
}
