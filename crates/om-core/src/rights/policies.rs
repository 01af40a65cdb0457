//! What the policies of a user and their groups say of a request that no S3 gateway has judged.
//!
//! They hold in the volume where the user's buckets of S3 are. Conditions know the user, the time and the prefix of a listing.

use om_proto::ozone_obj::ObjectType;
use s3_policy::{ARN, Policy, Question, Verdict};

use super::Right;
use super::needs::{Need, Purpose};
use crate::command::Caller;
use crate::command::server::user_policy;
use crate::error::Failure;
use crate::layout::Bucket;
use crate::namespace::Namespace;
use crate::tables;

/// What they say of something in the volume of this access id.
pub(super) fn judge(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    access_id: &str,
    need: &Need<'_>,
) -> Result<Verdict, Failure> {
    let Some(user) = ns.get(&tables::USER_POLICY, access_id.as_bytes())? else {
        return Ok(Verdict::Silent);
    };
    let of_groups = user_policy::of_groups(ns, &user)?;
    let read = user.policies.iter().chain(&of_groups).map(|pair| Policy::read(pair.value(), true));
    // One that cannot be read may deny anything.
    let Ok(policies) = read.collect::<Result<Vec<_>, _>>() else { return Ok(Verdict::Deny) };
    let judge = Judge { policies, caller };
    let (object, right) = (&need.object, need.right);
    let Some(name) = object.bucket else {
        return Ok(match right {
            Right::Read => judge.sight(None),
            Right::List => judge.ask("s3:ListAllMyBuckets", "*", None, Policy::judge),
            _ => Verdict::Silent,
        });
    };
    if let Purpose::Listing { located } = need.purpose {
        let folder =
            ns.resolve(object.volume, name)?.key_name(object.key.as_deref().unwrap_or_default());
        return Ok(judge.of_listing(name, folder.trim_end_matches('/'), located));
    }
    if object.kind == ObjectType::Key {
        return Ok(judge.of_key(&ns.resolve(object.volume, name)?, need));
    }
    let action = match right {
        Right::List => "s3:ListBucket",
        Right::Read => return Ok(judge.sight(Some(name))),
        Right::Create if object.key.is_none() => "s3:CreateBucket",
        Right::Delete => "s3:DeleteBucket",
        Right::ReadAcl => "s3:GetBucketAcl",
        Right::WriteAcl => "s3:PutBucketAcl",
        _ => return Ok(Verdict::Silent),
    };
    Ok(judge.ask(action, name, object.key.as_deref(), Policy::judge))
}

struct Judge<'a> {
    policies: Vec<Policy>,
    caller: &'a Caller<'a>,
}

impl Judge<'_> {
    /// Clients of Ozone look at volume and bucket before anything else, which S3 has no action for.
    fn sight(&self, bucket: Option<&str>) -> Verdict {
        let opens = self.policies.iter().any(|policy| policy.opens(bucket, Some(self.caller.user)));
        if opens { Verdict::Allow } else { Verdict::Silent }
    }

    fn ask(
        &self,
        action: &str,
        path: &str,
        prefix: Option<&str>,
        how: fn(&Policy, &Question<'_>) -> Verdict,
    ) -> Verdict {
        let caller = Some(self.caller.user);
        let mut context = s3_policy::context(caller, self.caller.now.cast_signed());
        context.extend(prefix.map(|prefix| ("s3:prefix".to_owned(), vec![prefix.to_owned()])));
        let question =
            Question { action, resource: &format!("{ARN}{path}"), caller, context: &context };
        self.policies
            .iter()
            .map(|policy| how(policy, &question))
            .fold(Verdict::Silent, Verdict::and)
    }

    /// A listing with the places of data has tokens for them, and so reads all that it shows. A file lists itself.
    fn of_listing(&self, bucket: &str, folder: &str, located: bool) -> Verdict {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let lists = self.ask("s3:ListBucket", bucket, Some(&prefix), Policy::judge);
        if !located {
            return lists;
        }
        let below =
            self.ask("s3:GetObject", &format!("{bucket}/{prefix}"), None, Policy::judge_all_below);
        both(
            lists,
            both(
                below,
                self.ask("s3:GetObject", &format!("{bucket}/{folder}"), None, Policy::judge),
            ),
        )
    }

    fn of_key(&self, bucket: &Bucket, need: &Need<'_>) -> Verdict {
        let mut key = need.object.key.as_deref().unwrap_or_default();
        if need.purpose == Purpose::OpenKey {
            key = key.rsplit_once('/').map_or(key, |(key, _session)| key);
        }
        let (name, key) = (bucket.names().1, bucket.key_name(key));
        let folder = format!("{}/", key.trim_end_matches('/'));
        let may = |action| {
            let itself = self.ask(action, &format!("{name}/{key}"), None, Policy::judge);
            if !(need.whole && bucket.layout.is_tree()) {
                return itself;
            }
            both(
                itself,
                self.ask(action, &format!("{name}/{folder}"), None, Policy::judge_all_below),
            )
        };
        match (need.purpose, need.right) {
            // What is moved can be read under its new name.
            (Purpose::Renaming, _) => both(may("s3:GetObject"), may("s3:DeleteObject")),
            (_, Right::Read) => may("s3:GetObject"),
            (_, Right::Create | Right::Write) => may("s3:PutObject"),
            (_, Right::Delete) => may("s3:DeleteObject"),
            (_, Right::ReadAcl) => may("s3:GetObjectAcl"),
            (_, Right::WriteAcl) => may("s3:PutObjectAcl"),
            _ => Verdict::Silent,
        }
    }
}

/// Of two things that are both needed.
fn both(one: Verdict, other: Verdict) -> Verdict {
    if one == Verdict::Allow || other == Verdict::Deny { other } else { one }
}
