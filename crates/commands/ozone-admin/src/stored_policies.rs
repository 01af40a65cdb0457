//! `ozone admin policy validate`: finds the stored policies that this release would reject, such as a Deny that cannot apply.

use std::collections::BTreeSet;

use om_proto::identity::provider_name;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use ozone_client::volume::VolumeScope;
use s3_gateway::BUCKET_POLICY;
use s3_identities::Identities;
use s3_policy::{Denied, PolicyKind};

/// Checks policies against the names that exist, and prints what it finds.
struct Review<'a> {
    session: &'a Session,
    /// The names of all users, or `None` if a policy can name users who have no access key of that name, as with Kerberos or ACLs.
    users: Option<BTreeSet<&'a str>>,
    roles: BTreeSet<&'a str>,
    providers: Vec<String>,
    count: usize,
    invalid_count: usize,
}

impl Review<'_> {
    fn check(&mut self, title: &str, text: &str, kind: PolicyKind<'_>) -> Result<(), Failure> {
        self.count += 1;
        let denied = Denied::by(text, kind);
        if let Err(error) =
            s3_policy::validate_policy(text, kind).and_then(|_| self.check_names(&denied))
        {
            self.invalid_count += 1;
            return self.session.print(&format!("Error: {title}: {error}"));
        }
        let warnings = s3_policy::warnings(text, kind);
        warnings.iter().try_for_each(|it| self.session.print(&format!("Warning: {title}: {it}")))
    }

    fn check_names(&self, denied: &Denied) -> Result<(), String> {
        let is_unknown =
            |name: &&String| self.users.as_ref().is_some_and(|it| !it.contains(name.as_str()));
        if let Some(name) = denied.users.iter().find(is_unknown) {
            return Err(format!("a Deny names the user {name}, who does not exist"));
        }
        if let Some(name) = denied.roles.iter().find(|name| !self.roles.contains(name.as_str())) {
            return Err(format!("a Deny names the role {name}, which does not exist"));
        }
        denied.check_providers(&self.providers)
    }
}

pub async fn validate(session: &Session, client: &OzoneClient) -> Result<(), Failure> {
    let (identities, conf) = (Identities(client), &session.conf);
    let (users, roles) = (client.all_s3_identities(false).await?, identities.roles().await?);
    let knows_all_users = !conf.boolean("ozone.security.enabled", false)?
        && !conf.boolean("ozone.acl.enabled", false)?;
    let (records, providers) = (identities.users().await?, identities.providers().await?);
    let mut review = Review {
        session,
        users: knows_all_users.then(|| records.iter().map(|it| it.name.as_str()).collect()),
        roles: roles.iter().map(|it| it.name.as_str()).collect(),
        providers: providers.iter().map(|it| provider_name(&it.url).to_owned()).collect(),
        count: 0,
        invalid_count: 0,
    };
    for (noun, holders) in [("user", users), ("group", client.all_s3_identities(true).await?)] {
        for holder in holders {
            for (name, text) in &holder.policies {
                review.check(
                    &format!("policy {name} of {noun} {}", holder.name),
                    text,
                    PolicyKind::User,
                )?;
            }
        }
    }
    for user in records.iter().filter(|user| !user.key_ids.is_empty()) {
        for key in identities.user(&user.name).await?.1 {
            if let Some(text) = &key.policy {
                review.check(
                    &format!("policy of access key {}", key.id),
                    text,
                    PolicyKind::User,
                )?;
            }
        }
    }
    for role in &roles {
        review.check(
            &format!("trust policy of role {}", role.name),
            &role.trust_policy,
            PolicyKind::Trust,
        )?;
        for policy in &role.policies {
            let title = format!("policy {} of role {}", policy.name, role.name);
            review.check(&title, &policy.value, PolicyKind::Role)?;
        }
    }
    for policy in identities.policies().await?.iter().filter(|policy| !policy.is_built_in) {
        review.check(
            &format!("named policy {}", policy.name),
            policy.document(),
            PolicyKind::Named,
        )?;
    }
    for volume in client.all_volumes(&VolumeScope::Cluster, None, None, usize::MAX).await? {
        for bucket in client.all_buckets(&volume.name, None, None, usize::MAX, false).await? {
            let text = bucket.metadata.get(BUCKET_POLICY).filter(|it| !it.is_empty());
            if let Some(text) = text.filter(|_| bucket.source.is_none()) {
                let title = format!("policy of bucket /{}/{}", volume.name, bucket.name);
                review.check(&title, text, PolicyKind::Bucket(&bucket.name))?;
            }
        }
    }
    session
        .print(&format!("Checked {} policies; {} invalid", review.count, review.invalid_count))?;
    if review.invalid_count == 0 { Ok(()) } else { Err(Failure::Said) }
}
