//! The settings of `ranger-ozone-audit.xml`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;

use crate::settings::Files;

const DESTINATION: &str = "xasecure.audit.destination.";

#[derive(Default, Debug)]
pub(crate) struct Settings {
    pub(super) file: Option<FileSettings>,
    /// `log4j`: the records go to the daemon's log.
    pub(super) is_logged: bool,
    pub(super) solr: Option<SolrSettings>,
    /// The enabled destinations that get no records.
    pub unsupported: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct FileSettings {
    /// `file.dir`.
    pub directory: PathBuf,
    /// `file.filename.format`.
    pub name: String,
    /// `file.file.rollover.sec`.
    pub rollover: Duration,
}

#[derive(Debug)]
pub(super) struct SolrSettings {
    /// `solr.urls`, each with its collection.
    pub urls: Vec<String>,
    /// `solr.batch.filespool.dir`.
    pub spool_directory: Option<PathBuf>,
}

pub(super) fn key(name: &str) -> String {
    format!("{DESTINATION}{name}")
}

impl Settings {
    pub fn solr_urls(&self) -> &[String] {
        self.solr.as_ref().map_or(&[], |solr| &solr.urls)
    }

    pub fn read(files: &Files) -> anyhow::Result<Self> {
        let mut settings = Self::default();
        if !files.switch("xasecure.audit.is.enabled", true)? {
            return Ok(settings);
        }
        let mut enabled = Vec::new();
        for (written, _) in files.0.written() {
            let name = written.strip_prefix(DESTINATION).filter(|name| !name.contains('.'));
            enabled.extend(if name.is_some() && files.switch(written, false)? {
                name
            } else {
                None
            });
        }
        for name in &enabled {
            match *name {
                "file" => settings.file = Some(FileSettings::read(files)?),
                "log4j" => settings.is_logged = true,
                "solr" => settings.add_solr(files, &key("solr.urls"))?,
                other => settings.unsupported.push(format!("{} (not supported)", key(other))),
            }
        }
        if enabled.is_empty() {
            settings.add_older_destinations(files)?;
        }
        Ok(settings)
    }

    /// Ranger reads these keys only if no destination is enabled by the newer ones.
    fn add_older_destinations(&mut self, files: &Files) -> anyhow::Result<()> {
        for name in ["log4j", "solr", "hdfs", "kafka"] {
            let switch = format!("xasecure.audit.{name}.is.enabled");
            match name {
                _ if !files.switch(&switch, false)? => {}
                "log4j" => self.is_logged = true,
                "solr" => self.add_solr(files, "xasecure.audit.solr.solr_url")?,
                _ => self.unsupported.push(format!("{switch} (not supported)")),
            }
        }
        Ok(())
    }

    fn add_solr(&mut self, files: &Files, urls_key: &str) -> anyhow::Result<()> {
        let urls = files.urls(urls_key)?;
        if urls.is_empty() {
            self.unsupported
                .push(format!("{} (not supported through ZooKeeper; set {urls_key})", key("solr")));
        } else {
            let spool_directory = files.0.get(&key("solr.batch.filespool.dir"))?.map(PathBuf::from);
            self.solr = Some(SolrSettings { urls, spool_directory });
        }
        Ok(())
    }
}

impl FileSettings {
    fn read(files: &Files) -> anyhow::Result<Self> {
        let directory = files.0.get(&key("file.dir"))?;
        Ok(Self {
            directory: directory.with_context(|| format!("{} is not set", key("file.dir")))?.into(),
            name: files.0.string(&key("file.filename.format"), "%app-type%_ranger_audit.log")?,
            rollover: Duration::from_secs(files.0.integer(&key("file.file.rollover.sec"), 86_400)?),
        })
    }
}
