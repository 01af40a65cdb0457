//! Finds the buckets that name a user as their owner or in their policy.
//! These references remain when the user is removed, and would apply to a new user of that name.

use ozone_client::ClientError;
use s3_authz::POLICY;

use crate::Identities;

impl Identities<'_> {
    /// The buckets of a volume that belong to this user.
    pub async fn buckets_of(self, volume: &str, user: &str) -> Result<Vec<String>, ClientError> {
        let owner = self.0.standing_for(user).user().to_owned();
        let mut buckets = self.0.all_buckets(volume, None, None, usize::MAX, false).await?;
        buckets.retain(|bucket| bucket.owner.as_ref() == Some(&owner));
        Ok(buckets.into_iter().map(|bucket| bucket.name).collect())
    }

    /// The buckets of a volume whose policy has this user as a principal.
    pub async fn buckets_naming(
        self,
        volume: &str,
        user: &str,
    ) -> Result<Vec<String>, ClientError> {
        let short = |name: &str| self.0.standing_for(name).user().to_owned();
        let user = short(user);
        let names_user =
            |policy: &String| s3_policy::named_users(policy).iter().any(|it| short(it) == user);
        let mut buckets = self.0.all_buckets(volume, None, None, usize::MAX, false).await?;
        buckets.retain(|bucket| bucket.metadata.get(POLICY).is_some_and(names_user));
        Ok(buckets.into_iter().map(|bucket| bucket.name).collect())
    }
}
