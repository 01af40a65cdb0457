//! Keeps the engine up to date: from the cache directory at the start, and then from Ranger Admin.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use bytes::Bytes;
use ozone_daemon::{durable, now_ms, tasks};
use ranger_policy::{Engine, Policies, Roles, Tags};

use crate::Plugin;
use crate::admin::{Admin, Document, Download, Known};

/// A compiled document.
enum Part {
    Policies(Box<Policies>),
    Roles(Roles),
    Tags(Tags),
}

pub(crate) struct Refresher {
    plugin: Arc<Plugin>,
    admin: Admin,
    /// The downloaded version of each document. A cached version does not count, since Ranger Admin may have been reinstalled meanwhile.
    known: [Option<Known>; 3],
    /// The next engine, which takes effect as a whole.
    engine: Engine,
    /// The JSON of the tags, which are recompiled with each new service definition.
    tags_json: Option<Bytes>,
    /// For each document, the download that is not in the cache directory yet.
    uncached: [Option<Bytes>; 3],
}

impl Refresher {
    pub fn new(plugin: Arc<Plugin>, admin: Admin) -> Self {
        let engine = Engine::clone(&plugin.engine());
        Self {
            plugin,
            admin,
            known: [None; 3],
            engine,
            tags_json: None,
            uncached: Default::default(),
        }
    }

    /// Activates what an earlier run or Ranger's own plugin has cached.
    pub async fn load_cache(&mut self) {
        for document in Document::ALL {
            let Some(path) = self.plugin.settings.cache_file(document) else { return };
            let (compile, file) = (self.compiler(document), path.clone());
            let load = move || match std::fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                read => read.map_err(Into::into).and_then(|json| Ok(Some((compile(&json)?, json)))),
            };
            match blocking(load).await {
                Ok(Some((part, json))) => drop(self.take(part, json.into()).await),
                Ok(None) => {}
                Err(error) => tracing::warn!(
                    "failed to read the cached Ranger {document} in {}: {error:#}",
                    path.display()
                ),
            }
        }
        self.plugin.activate(self.engine.clone());
    }

    /// Downloads the documents that have changed. If the download of roles or tags fails, new policies still take effect, since they may revoke
    /// access.
    pub async fn poll(&mut self) {
        let (mut has_changed, mut failures) = (false, Vec::new());
        for document in Document::ALL {
            if document == Document::Tags && !self.engine.policies.uses_tags() {
                continue;
            }
            let (known, compile) = (self.known[document as usize], self.compiler(document));
            match self.admin.download(document, known, compile).await {
                Ok(Download::Unchanged) => {}
                Ok(Download::Changed(json, part)) => {
                    let version = self.take(part, json.clone()).await.unwrap_or(-1);
                    tracing::info!(version, "downloaded Ranger's {document}");
                    if let Some(known) = known.filter(|known| version < known.version) {
                        tracing::warn!(
                            "the version of Ranger's {document} has gone down from {} to {version}; check that all Ranger Admins use one database",
                            known.version
                        );
                    }
                    self.known[document as usize] = Some(Known { version, activated_ms: now_ms() });
                    (has_changed, self.uncached[document as usize]) = (true, Some(json));
                }
                Ok(Download::NoService) => {
                    failures.push(format!(
                        "Ranger Admin has no service {}",
                        self.plugin.settings.service
                    ));
                    if document == Document::Policies {
                        self.drop_policies().await;
                    }
                }
                Err(error) => {
                    failures.push(format!("failed to download Ranger's {document}: {error:#}"))
                }
            }
            if document == Document::Policies && !failures.is_empty() {
                break;
            }
        }
        if has_changed {
            self.plugin.activate(self.engine.clone());
        }
        self.plugin.note_poll(failures);
        let failure = self.write_cache().await.err();
        self.plugin.note_cache(failure.map(|error| format!("{error:#}")));
    }

    /// Writes new downloads to the cache directory. Policies come last, so that cached policies never lack their roles and tags.
    async fn write_cache(&mut self) -> anyhow::Result<()> {
        for document in Document::ALL.into_iter().rev() {
            let uncached = &mut self.uncached[document as usize];
            if let Some((path, json)) =
                self.plugin.settings.cache_file(document).zip(uncached.clone())
            {
                blocking(move || write_cache_file(&path, &json)).await?;
            }
            *uncached = None;
        }
        Ok(())
    }

    fn compiler(
        &self,
        document: Document,
    ) -> impl Fn(&[u8]) -> anyhow::Result<Part> + Clone + use<> {
        let (policies, service) =
            (self.engine.policies.clone(), self.plugin.settings.service.clone());
        move |json| {
            Ok(match document {
                Document::Policies => {
                    let policies = Policies::parse(json)?;
                    let name = policies.service_name();
                    ensure!(
                        name.eq_ignore_ascii_case(&service),
                        "the policies are those of the service {name:?}"
                    );
                    Part::Policies(policies.into())
                }
                Document::Roles => Part::Roles(Roles::parse(json)?),
                Document::Tags => Part::Tags(Tags::parse(json, &policies)?),
            })
        }
    }

    /// Puts a part into the next engine, and returns its version.
    async fn take(&mut self, part: Part, json: Bytes) -> Option<i64> {
        match part {
            Part::Policies(policies) => {
                self.engine.policies = policies.into();
                let (policies, tags) = (self.engine.policies.clone(), self.tags_json.clone());
                let recompile =
                    move || Ok(tags.map(|json| Tags::parse(&json, &policies)).transpose()?);
                self.engine.tags = blocking(recompile).await.ok().flatten().map(Arc::new);
                self.engine.policies.version()
            }
            Part::Roles(roles) => {
                self.engine.roles = roles.into();
                self.engine.roles.version()
            }
            Part::Tags(tags) => {
                self.tags_json = Some(json);
                self.engine.tags.insert(tags.into()).version()
            }
        }
    }

    /// Drops the policies of a deleted service. As in Ranger's plugin, their cache file is renamed, so that a restart does not bring them back.
    async fn drop_policies(&mut self) {
        (self.known, self.uncached) = Default::default();
        if self.plugin.has_policies() {
            self.engine.policies = Arc::default();
            self.plugin.activate(self.engine.clone());
        }
        let Some(path) = self.plugin.settings.cache_file(Document::Policies) else { return };
        let set_aside = move || match path.exists() {
            true => Ok(durable::rename(&path, &path.with_extension(format!("json_{}", now_ms())))?),
            false => Ok(()),
        };
        if let Err(error) = blocking(set_aside).await {
            tracing::warn!(
                "failed to rename the cached policies of the deleted Ranger service: {error:#}"
            );
        }
    }
}

fn write_cache_file(path: &Path, json: &[u8]) -> anyhow::Result<()> {
    let directory = path.parent().map_or(Ok(()), durable::create_directory);
    directory
        .and_then(|()| durable::replace(path, json))
        .with_context(|| format!("failed to write {}", path.display()))
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tasks::spawn_blocking(work).await?
}
