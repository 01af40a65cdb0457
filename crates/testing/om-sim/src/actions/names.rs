//! Changes of names, versions, permissions and quotas.

use anyhow::{Result, ensure};
use om_proto::ozone_obj::ObjectType;
use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};
use ozone_client::QUOTA_RESET;

use super::index_of;
use crate::step::{Layout, Nth, Path, Units};
use crate::world::{BUCKET, VOLUME, World, read_access};

impl World {
    pub(super) async fn make_directory(&self, path: Path) -> Result<()> {
        self.owner.create_directory(VOLUME, BUCKET, path).await?;
        self.oracle().make_parents(&format!("{path}/"));
        Ok(())
    }

    pub(super) async fn rename(&self, from: Path, to: Path, overwrites: bool) -> Result<()> {
        match overwrites {
            true => self.owner.move_key(VOLUME, BUCKET, (from, to), true).await?,
            false => {
                self.owner
                    .rename_key(
                        VOLUME,
                        BUCKET,
                        from,
                        if to.is_empty() && self.setup.layout == Layout::Fso { "/" } else { to },
                    )
                    .await?
            }
        }
        Ok(self.oracle().rename(from, to, overwrites)?)
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        self.owner.delete_key(VOLUME, BUCKET, path, true).await?;
        self.oracle().delete(path);
        Ok(())
    }

    pub(super) async fn delete_batch(&self, paths: [Path; 2]) -> Result<()> {
        self.owner.delete_keys(VOLUME, BUCKET, paths.map(str::to_owned).into()).await?;
        paths.iter().for_each(|path| self.oracle().delete(path));
        Ok(())
    }

    async fn set_property(&self, name: &str, value: &str) -> Result<()> {
        Ok(self
            .owner
            .set_bucket_metadata(VOLUME, BUCKET, [(name.to_owned(), value.to_owned())].into())
            .await?)
    }

    pub(super) async fn set_versioning(&self, is_enabled: bool) -> Result<()> {
        ensure!(self.setup.layout != Layout::Fso, "an FSO bucket has no versions");
        self.set_property(VERSIONING, if is_enabled { VERSIONS_ON } else { VERSIONS_SUSPENDED })
            .await?;
        self.oracle().bucket.versioning = Some(is_enabled);
        Ok(())
    }

    pub(super) async fn delete_version(&self, nth: Nth) -> Result<()> {
        let versions = self.list_versions().await?;
        let version = &versions[index_of(nth, versions.len())?];
        let (name, id) = (&version.key.summary.name, &version.id);
        self.owner
            .delete_versions(VOLUME, BUCKET, vec![(name.clone(), id.clone())], false)
            .await?
            .remove(0)?;
        self.oracle().delete_version(name, id);
        Ok(())
    }

    pub(super) async fn share(&self, path: Path, is_shared: bool) -> Result<()> {
        let (object, acl) = read_access(ObjectType::Key, format!("/{VOLUME}/{BUCKET}/{path}"));
        match is_shared {
            true => self.owner.add_acl(&object, &acl).await?,
            false => self.owner.remove_acl(&object, &acl).await?,
        };
        self.oracle().share(path, is_shared);
        Ok(())
    }

    pub(super) async fn deny_writes(&self, prefix: Option<Path>) -> Result<()> {
        let policy = prefix.map(|prefix| {
            format!(
                r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
                "Resource": "arn:aws:s3:::{BUCKET}/{prefix}*"}}]}}"#
            )
        });
        self.set_property("s3.policy", &policy.unwrap_or_default()).await?;
        self.oracle().bucket.has_policy = prefix.is_some();
        Ok(())
    }

    pub(super) async fn block_public_acls(&self, blocks: bool) -> Result<()> {
        let configuration = format!("<BlockPublicAcls>{blocks}</BlockPublicAcls>");
        self.set_property("s3.public-access-block", &configuration).await?;
        let id = self.oracle().next_id();
        self.oracle().bucket.public_access_block = blocks.then_some(id);
        Ok(())
    }

    pub(super) async fn set_quota(&self, space: Option<Units>, names: Option<u64>) -> Result<()> {
        let bucket = self.owner.bucket(VOLUME, BUCKET).await?;
        let quota = |used: i64, more: Option<u64>| {
            more.map_or(QUOTA_RESET, |more| used + more.cast_signed())
        };
        let bytes = quota(
            bucket.used_bytes + bucket.pending_delete_bytes,
            space.map(|it| it * self.setup.unit_bytes),
        );
        let namespace = quota(bucket.used_namespace + bucket.pending_delete_namespace, names);
        self.owner.set_bucket_quota(VOLUME, BUCKET, bytes, namespace).await?;
        self.oracle().bucket.has_quota = space.or(names).is_some();
        Ok(())
    }
}
