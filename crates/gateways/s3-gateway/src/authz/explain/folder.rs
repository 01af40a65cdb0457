//! The verdict on all keys of a folder. It is derived from the folder's first objects, and from an example key for each resource that a
//! policy names there.

use std::collections::BTreeSet;

use s3_authz::OBJECT_ACL;
use s3_policy::{ARN, AccessRequest};

use super::{
    Attempt, Case, Explainer, Explanation, FILLER, GRANTED_BY_OZONE_ACLS, Sender, Verdict,
    to_anyhow,
};
use crate::authn::caller::Caller;

const OBJECTS_LISTED_MAX: u32 = 200;
const SAMPLES_MAX: usize = 16;

/// A folder of a bucket, with objects that differ in owner, ACL or tags.
pub struct Folder {
    /// The folder, as `bucket/prefix`.
    path: String,
    samples: Vec<String>,
    /// Whether the folder has objects that were not examined, whose own ACLs and tags may differ.
    pub is_sampled: bool,
}

impl Explainer {
    /// Samples the objects below `bucket/prefix`.
    ///
    /// # Errors
    /// The bucket does not exist.
    pub async fn folder(&self, bucket: &str, prefix: &str) -> anyhow::Result<Folder> {
        let (service, mut seen) = (&self.0, BTreeSet::new());
        let found = service.bucket_for_all(bucket).await.map_err(to_anyhow)?;
        let client = service
            .client_of(&Caller::new(found.owner.as_deref().unwrap_or(service.own_client().user())));
        let (keys, mut is_sampled) =
            client.list_keys(&found, prefix, None, OBJECTS_LISTED_MAX).await?;
        // If each key has Ozone ACLs or a mode of its own, any object can get a different verdict.
        let is_each_different = service.om_authorizes() || found.enforces_permissions();
        let mut samples = Vec::new();
        for name in keys.into_iter().map(|key| key.name).filter(|name| !name.ends_with('/')) {
            if samples.len() == SAMPLES_MAX {
                is_sampled = true;
                break;
            }
            let key =
                service.find_version(&client, (bucket, &name), None).await.ok().map(|it| it.0.key);
            let kind =
                key.map(|mut key| (key.summary.owner, key.metadata.remove(OBJECT_ACL), key.tags));
            if seen.insert(kind) || is_each_different {
                samples.push(name);
            }
        }
        Ok(Folder { path: format!("{bucket}/{prefix}"), samples, is_sampled })
    }

    /// Whether the sender may read the objects of a folder.
    ///
    /// # Errors
    /// The sender does not exist.
    pub async fn explain_folder(
        &self,
        sender: Sender<'_>,
        folder: &Folder,
    ) -> anyhow::Result<Explanation> {
        let case = self
            .case(&Attempt { sender, action: "s3:GetObject", path: &folder.path, conditions: &[] })
            .await?;
        let mut verdicts = Vec::new();
        for key in &folder.samples {
            verdicts.push((key.clone(), case.judge(key, false).await?));
        }
        for key in case.examples(folder.path.split_once('/').map_or("", |it| it.1)) {
            let (verdict, reason) = case.judge(&key, true).await?;
            // An example key does not exist, so a grant by Ozone's ACLs says nothing about real objects. It counts only if there are none.
            if folder.samples.is_empty() || !reason.starts_with(GRANTED_BY_OZONE_ACLS) {
                verdicts.push((key.replace(FILLER, "*"), (verdict, reason)));
            }
        }
        let find = |wanted| verdicts.iter().find(|(_, (verdict, _))| *verdict == wanted);
        let best = [Verdict::Allowed, Verdict::Conditional, Verdict::Undecided, Verdict::Denied]
            .into_iter()
            .find_map(find);
        let worst = [Verdict::Denied, Verdict::Undecided, Verdict::Conditional, Verdict::Allowed]
            .into_iter()
            .find_map(find);
        let ((readable, (best, reason)), (other, (worst, other_reason))) =
            best.zip(worst).expect("there is a sample or an example");
        let (verdict, reason) = match (best, worst) {
            _ if best == worst => (*best, other_reason.replace(FILLER, "*")),
            (_, Verdict::Denied) => {
                (Verdict::Partly, format!("{readable}: {reason}; but not {other}"))
            }
            _ => (Verdict::Partly, format!("{readable}: {reason}; {other}: {other_reason}")),
        };
        Ok(Explanation { verdict, reason, details: Vec::new() })
    }
}

impl Case {
    /// Returns an example key for the folder itself, and one for each resource in it that a policy names.
    fn examples(&self, prefix: &str) -> BTreeSet<String> {
        let mut keys = BTreeSet::from([format!("{prefix}{FILLER}")]);
        let is_unknown = |name: &str| self.is_unknown(name, true);
        for bucket in
            [&self.target.name, &self.target.source_name].into_iter().chain(&self.target.aliases)
        {
            let (root, caller) = (format!("{ARN}{bucket}/"), self.requester.user.as_deref());
            let question = AccessRequest {
                action: self.action.name(),
                resource: &format!("{root}{prefix}"),
                caller,
                context: &self.context,
            };
            let policies = self
                .policies()
                .flat_map(|policy| [false, true].map(|it| policy.assuming(&is_unknown, it)));
            let arns = policies.flat_map(|policy| policy.examples_below(&question, FILLER));
            keys.extend(arns.filter_map(|arn| arn.strip_prefix(&root).map(str::to_owned)));
        }
        keys
    }
}
