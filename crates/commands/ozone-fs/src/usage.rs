//! How much there is: `-du`, `-df`, `-count`.

use ozone_client::fs::{FsError, ResolvedPath};

use super::command_error::CommandError;
use super::options::{Format, MANY};
use super::shell::{Item, Shell};
use super::text::{self, Table};
use super::walk::{self, Command, Outcome};

/// What Hadoop shows for a file system that does not tell its size.
const ENDLESS: u64 = i64::MAX as u64;

/// `-du`, and `-dus` which is `-du -s`.
#[derive(Default)]
pub struct Du {
    deprecated: bool,
    summary: bool,
    human: bool,
    /// The argument is the root or a volume, which only a sorted walk may list.
    is_above_buckets: bool,
    table: Table,
}

impl Du {
    /// `-dus`.
    pub fn summary() -> Self {
        Self { deprecated: true, ..Self::default() }
    }
}

impl Command for Du {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let given = Format::new(0, MANY, &["h", "s", "v", "x"]).parse(arguments)?;
        self.summary = self.deprecated || given.has("s");
        self.human = given.has("h");
        let header = ["SIZE", "DISK_SPACE_CONSUMED_WITH_ALL_REPLICAS", "FULL_PATH_NAME"];
        self.table = Table::new(given.has("v").then_some(&header), &[]);
        if arguments.is_empty() {
            arguments.push(".".to_owned());
        }
        Ok(())
    }

    fn arguments(&mut self, shell: &mut Shell, items: Vec<Item>) -> Outcome {
        walk::arguments(self, shell, items)?;
        self.table.lines().iter().try_for_each(|line| shell.line(line))
    }

    fn path_argument(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        if !self.summary && item.is_directory() {
            let resolved = item.system.ozone().and_then(|fs| fs.resolve_path(&item.path.path).ok());
            self.is_above_buckets =
                matches!(resolved, Some(ResolvedPath::Root | ResolvedPath::Volume(_)));
            return walk::descend(self, shell, item);
        }
        walk::path_argument(self, shell, item)
    }

    fn path(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        let sum = match &item.status {
            // A listing has told all about a file.
            Some(status) if !status.is_directory => (status.length, status.disk_consumed),
            _ => {
                let sum = item.system.summary(&item.path)?;
                (sum.length, sum.disk_consumed)
            }
        };
        let (length, consumed) = (text::size(sum.0, self.human), text::size(sum.1, self.human));
        self.table.push(vec![length, consumed, item.text.clone()]);
        Ok(())
    }

    fn is_sorted(&self) -> bool {
        self.is_above_buckets
    }

    fn replacement(&self) -> Option<&'static str> {
        self.deprecated.then_some("du -s")
    }
}

/// `-df`.
#[derive(Default)]
pub struct Df {
    human: bool,
    table: Table,
}

impl Command for Df {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        self.human = Format::new(0, MANY, &["h"]).parse(arguments)?.has("h");
        let header = ["Filesystem", "Size", "Used", "Available", "Use%"];
        self.table = Table::new(Some(&header), &[1, 2, 3, 4]);
        if arguments.is_empty() {
            arguments.push("/".to_owned());
        }
        Ok(())
    }

    fn arguments(&mut self, shell: &mut Shell, items: Vec<Item>) -> Outcome {
        walk::arguments(self, shell, items)?;
        self.table.lines().iter().try_for_each(|line| shell.line(line))
    }

    fn path(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        let (size, used, free) =
            if item.system.is_local() { disk(&item.path.path)? } else { cluster(item) };
        let percent = (u128::from(used) * 100 + u128::from(size) / 2) / u128::from(size.max(1));
        let mut row = vec![item.system.uri()];
        row.extend([size, used, free].map(|bytes| text::size(bytes, self.human)));
        row.push(format!("{percent}%"));
        self.table.push(row);
        Ok(())
    }
}

/// Bytes in all, used and free of the cluster. A Java Ozone Manager does not report them.
fn cluster(item: &Item) -> (u64, u64, u64) {
    let system = item.system.ozone().zip(item.system.runtime());
    let capacity =
        system.and_then(|(fs, runtime)| runtime.block_on(fs.client().capacity()).ok()?);
    capacity.map_or((ENDLESS, 0, ENDLESS), |it| (it.bytes, it.used_bytes, it.remaining_bytes))
}

/// The namespace quota and the space quota of a volume or bucket, each with its use. Negative quotas are not set.
fn quotas(item: &Item) -> Result<[(i64, i64); 2], FsError> {
    const NONE: [(i64, i64); 2] = [(-1, 0); 2];
    let Some((fs, runtime)) = item.system.ozone().zip(item.system.runtime()) else {
        return Ok(NONE);
    };
    let client = fs.client();
    runtime.block_on(async {
        match fs.resolve_path(&item.path.path)? {
            ResolvedPath::Key { volume, bucket, key, .. } if key.is_empty() => {
                let it = client.bucket(&volume, &bucket).await?;
                Ok([(it.quota_in_namespace, it.used_namespace), (it.quota_in_bytes, it.used_bytes)])
            }
            ResolvedPath::Volume(name) => {
                let (volume, mut used, mut start) = (client.volume(&name).await?, 0, None);
                loop {
                    let mut page =
                        client.list_buckets(&name, None, start.as_deref(), 1000, false).await?;
                    page.retain(|bucket| Some(&bucket.name) != start.as_ref());
                    used += page
                        .iter()
                        .filter(|it| it.source.is_none())
                        .map(|it| it.used_bytes)
                        .sum::<i64>();
                    let Some(last) = page.pop() else { break };
                    start = Some(last.name);
                }
                Ok([
                    (volume.quota_in_namespace, volume.used_namespace),
                    (volume.quota_in_bytes, used),
                ])
            }
            _ => Ok(NONE),
        }
    })
}

/// Bytes in all, used and free of the disk that holds a path.
fn disk(path: &str) -> std::io::Result<(u64, u64, u64)> {
    let found = rustix::fs::statvfs(path)?;
    let size = found.f_blocks * found.f_frsize;
    let used = size.saturating_sub(found.f_bfree * found.f_frsize);
    Ok((size, used, found.f_bavail * found.f_frsize))
}

/// `-count`.
#[derive(Default)]
pub struct Count {
    quota: bool,
    only_quota: bool,
    human: bool,
    snapshot: bool,
    coding: bool,
    types: Vec<String>,
}

/// Kinds of storage that can have a quota.
const STORAGE_TYPES: [&str; 5] = ["SSD", "DISK", "ARCHIVE", "PROVIDED", "NVDIMM"];
/// One that has none, and may be named.
const MEMORY: &str = "RAM_DISK";

impl Count {
    fn header(&self) -> String {
        let mut line = String::new();
        let quota = format!(
            "{:>12} {:>15} {:>15} {:>15} ",
            "QUOTA", "REM_QUOTA", "SPACE_QUOTA", "REM_SPACE_QUOTA"
        );
        let summary = format!("{:>12} {:>12} {:>18} ", "DIR_COUNT", "FILE_COUNT", "CONTENT_SIZE");
        if self.types.is_empty() {
            if self.quota || self.only_quota {
                line += &quota;
            }
            if !self.only_quota {
                line += &summary;
            }
        }
        for kind in &self.types {
            let (quota, rest) = (format!("{kind}_QUOTA"), format!("REM_{kind}_QUOTA"));
            line += &format!("{quota:>14} {rest:>18} ");
        }
        if self.coding {
            line += &format!("{:>20} ", "ERASURECODING_POLICY");
        }
        if self.snapshot {
            line += &format!(
                "{:>18} {:>24} {:>24} {:>28} ",
                "SNAPSHOT_LENGTH",
                "SNAPSHOT_FILE_COUNT",
                "SNAPSHOT_DIR_COUNT",
                "SNAPSHOT_SPACE_CONSUMED"
            );
        }
        line + "PATHNAME"
    }
}

impl Command for Count {
    fn options(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let format = Format::new(1, MANY, &["q", "h", "v", "u", "x", "e", "s"]);
        let given = format.with_values(&["t"]).parse(arguments)?;
        self.quota = given.has("q");
        self.human = given.has("h");
        self.only_quota = given.has("u");
        self.snapshot = given.has("s");
        self.coding = given.has("e");
        if self.quota || self.only_quota {
            if let Some(types) = given.value("t") {
                self.types = storage_types(types)?;
            }
            if given.has("x") {
                shell.line("q or u option is given, the -x option is ignored.")?;
            }
        }
        if given.has("v") {
            let header = self.header();
            shell.line(&header)?;
        }
        Ok(())
    }

    fn path(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        let sum = item.system.summary(&item.path)?;
        if self.coding && item.system.is_local() {
            let text = "this file system does not report erasure coding policies";
            return Err(CommandError::Fatal(text.to_owned()));
        }
        let mut line = String::new();
        if self.types.is_empty() {
            if self.quota || self.only_quota {
                let size = |count: i64| {
                    let sign = if count < 0 { "-" } else { "" };
                    format!("{sign}{}", text::size(count.unsigned_abs(), self.human))
                };
                for ((quota, used), width) in quotas(item)?.into_iter().zip([12, 15]) {
                    let (quota, rest) = if quota < 0 {
                        ("none".to_owned(), "inf".to_owned())
                    } else {
                        (size(quota), size(quota.saturating_sub(used)))
                    };
                    line += &format!("{quota:>width$} {rest:>15} ");
                }
            }
            if !self.only_quota {
                let size = |count| text::size(count, self.human);
                line += &format!(
                    "{:>12} {:>12} {:>18} ",
                    size(sum.directories),
                    size(sum.files),
                    size(sum.length)
                );
            }
        }
        for _ in &self.types {
            line += &format!("{:>14} {:>18} ", "none", "inf");
        }
        if let Some(status) = item.status.as_ref().filter(|_| self.coding) {
            let prefix = if status.erasure_coding.is_some() { "EC:" } else { "" };
            line += &format!("{:>20} ", format!("{prefix}{}", text::coding(status)));
        }
        if self.snapshot {
            line += &format!("{:>18} {:>24} {:>24} {:>28} ", 0, 0, 0, 0);
        }
        shell.line(&format!("{line}{}", item.text))
    }
}

fn storage_types(text: &str) -> Result<Vec<String>, CommandError> {
    if text.is_empty() || text.eq_ignore_ascii_case("all") {
        return Ok(STORAGE_TYPES.map(str::to_owned).to_vec());
    }
    let mut types = Vec::new();
    for word in text.split(',').filter(|word| !word.is_empty()) {
        let name = word.trim().to_uppercase();
        if name != MEMORY && !STORAGE_TYPES.contains(&&name[..]) {
            return Err(CommandError::Illegal(format!(
                "No enum constant org.apache.hadoop.fs.StorageType.{name}"
            )));
        }
        types.push(name);
    }
    Ok(types)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_of_count_is_as_wide_as_its_columns() {
        let count = Count::default();
        assert_eq!(count.header(), "   DIR_COUNT   FILE_COUNT       CONTENT_SIZE PATHNAME");
        let quota = Count { quota: true, ..Count::default() };
        assert!(quota.header().starts_with("       QUOTA       REM_QUOTA"));
        assert!(storage_types("ssd,bogus").is_err());
    }
}
