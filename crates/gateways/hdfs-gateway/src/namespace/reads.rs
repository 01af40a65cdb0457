//! The calls that change nothing.

use om_proto::inode::{Access, Empty, Entry, Names, Question, SUPERUSER, Summary, Xattr};
use ozone_client::fs::FileHandle;

use super::path::RESERVED;
use super::{Namespace, Path, join, normalize, or_else, split};
use crate::exception::{Class, Exception, Result, found};

pub struct Listing {
    pub entries: Vec<Entry>,
    pub has_more: bool,
}

impl Namespace {
    async fn entry(&self, path: &Path, question: Question) -> Result<Entry> {
        let entry = self.query(path, question).await.map(|mut reply| reply.entries.pop());
        let entry = or_else(entry, || self.fallback().find(&path.text)).await;
        found(entry)?.flatten().ok_or_else(|| Exception::not_found(&path.text))
    }

    pub async fn status(&self, path: &Path) -> Result<Entry> {
        self.entry(path, Question::Status(Empty {})).await
    }

    /// `getFileInfo`, which also knows `/.reserved`.
    pub async fn find(&self, text: &str) -> Result<Option<Entry>> {
        match self.resolve(text).await {
            Ok(path) => found(self.status(&path).await),
            Err(error) if error.class != Class::InvalidPath => Err(error),
            Err(_) => Ok((normalize(text)? == RESERVED).then(|| Entry {
                is_directory: true,
                mode: 0o1770,
                ..Entry::default()
            })),
        }
    }

    /// Returns the status of a path, or fails if the user lacks this access.
    pub async fn access(&self, path: &Path, access: Access) -> Result<Entry> {
        self.entry(path, Question::Access(access.bits())).await
    }

    /// Fails unless the user is a superuser of the path's bucket.
    pub(super) async fn check_superuser(&self, path: &Path) -> Result<()> {
        self.entry(path, Question::Access(SUPERUSER)).await.map(drop)
    }

    /// Returns the status of a file, or fails if the path is a directory.
    pub async fn file_status(&self, path: &Path) -> Result<Entry> {
        Some(self.access(path, Access::default()).await?)
            .filter(|it| !it.is_directory)
            .ok_or_else(|| Exception::not_a_file(&path.text))
    }

    /// The entries after the name `after`. A file lists itself.
    pub async fn list(&self, path: &Path, after: &str) -> Result<Listing> {
        let listing = self.query(path, Question::List(after.to_owned())).await;
        let listing =
            listing.map(|reply| Listing { entries: reply.entries, has_more: reply.has_more });
        or_else(listing, || self.fallback().list(&path.text, after)).await
    }

    pub async fn open(&self, path: &Path) -> Result<FileHandle> {
        match Box::pin(self.fs.open_file(&path.text)).await {
            Ok(file) => Ok(file),
            // If the path is at fault, the status call returns the exception that HDFS would.
            Err(error) => self.file_status(path).await.and(Err(error.into())),
        }
    }

    pub async fn xattrs(&self, path: &Path, names: Vec<String>) -> Result<Vec<Xattr>> {
        let wants_all = names.is_empty();
        let xattrs =
            self.query(path, Question::Xattrs(Names { names })).await.map(|reply| reply.xattrs);
        let missing =
            || Class::XattrNotFound.with("At least one of the attributes provided was not found.");
        or_else(xattrs, || async {
            self.status(path).await.and(wants_all.then(Vec::new).ok_or_else(missing))
        })
        .await
    }

    pub async fn summary(&self, path: &Path) -> Result<Summary> {
        let summary = self
            .query(path, Question::Summary(Empty {}))
            .await
            .map(|reply| reply.summary.unwrap_or_default());
        let mut summary = or_else(summary, || self.fallback().summary(&path.text)).await?;
        // HDFS's root always has a name quota.
        if (path.text == "/" || split(&path.text).0 == "/.snapshot") && summary.name_quota < 0 {
            summary.name_quota = i64::MAX;
        }
        Ok(summary)
    }

    /// Returns the capacity and the used bytes. If the root is a bucket, these are its quota and its usage.
    pub async fn space(&self) -> Result<(u64, u64)> {
        const UNLIMITED: u64 = i64::MAX.cast_unsigned();
        let Ok((volume, bucket)) = self.fallback().bucket_at("/") else {
            return Ok((UNLIMITED, 0));
        };
        let bucket = Box::pin(self.fs.client().bucket(&volume, &bucket)).await?;
        Ok((
            bucket.quota_in_bytes.try_into().unwrap_or(UNLIMITED),
            bucket.used_bytes.try_into().unwrap_or(0),
        ))
    }

    /// Whether the trash is in the users' home directories. By default it is at the top of each bucket, but enforced modes would not let
    /// users create it there.
    pub async fn has_trash_in_homes(&self) -> bool {
        Box::pin(self.fs.tree_path("/", false))
            .await
            .is_ok_and(|root| root.is_some_and(|it| it.is_enforced))
    }

    pub async fn trash_root(&self, path: &Path) -> Result<String> {
        let root = if self.has_trash_in_homes().await {
            None
        } else {
            self.fs.trash().root(&path.text)?
        };
        Ok(root.unwrap_or_else(|| format!("/user/{}/.Trash", self.user())))
    }

    /// The trash roots that exist and that the user can see, with their paths.
    pub async fn trash_roots(&self, of_all_users: bool) -> Result<Vec<(String, Entry)>> {
        // Each place has one directory per user. The trash root is that directory with the suffix appended.
        let mut places = vec![("/user".to_owned(), "/.Trash")];
        if !self.has_trash_in_homes().await {
            let buckets = self.snapshottable_directories().await?.into_iter();
            places = buckets.map(|(bucket, _)| (join(&bucket, ".Trash"), "")).collect();
        }
        let mut roots = Vec::new();
        for (directory, suffix) in places {
            let users = match of_all_users {
                true => visible(self.names_in(&directory).await)?.unwrap_or_default(),
                false => vec![self.user().to_owned()],
            };
            for user in users {
                let root = Path { text: join(&directory, &user) + suffix, is_raw: false };
                let entry = visible(self.status(&root).await)?.filter(|it| it.is_directory);
                roots.extend(entry.map(|entry| (root.text, entry)));
            }
        }
        Ok(roots)
    }

    async fn names_in(&self, directory: &str) -> Result<Vec<String>> {
        let (path, mut names) = (Path { text: directory.to_owned(), is_raw: false }, Vec::new());
        loop {
            let page = self.list(&path, names.last().map_or("", String::as_str)).await?;
            let is_last = !page.has_more || page.entries.is_empty();
            names.extend(page.entries.into_iter().map(|it| it.name));
            if is_last {
                return Ok(names);
            }
        }
    }
}

/// Returns `None` if the path does not exist or the user may not access it.
fn visible<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.class == Class::AccessControl => Ok(None),
        result => found(result),
    }
}
