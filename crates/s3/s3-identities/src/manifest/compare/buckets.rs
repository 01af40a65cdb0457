//! Compares the buckets of two states, and schedules the changes of their owners, quotas, links and settings.

use om_proto::s3::{VERSIONING, VERSIONS_SUSPENDED};
use ozone_client::QUOTA_RESET;
use ozone_client::bucket::NewBucket;
use s3_authz::POLICY;
use serde_json::{Value, json};

use super::{Comparison, Stage, Step, document_effect, pairs};
use crate::manifest::acl::{self, Grantee};
use crate::manifest::settings::{BLOCKS, OWNER_ENFORCED};
use crate::manifest::state::Bucket;
use crate::manifest::statements::{self, Effect};
use crate::manifest::{Properties, Setting};

/// The parts of Block Public Access that are on.
fn blocks(properties: &Properties) -> Vec<&'static str> {
    let value = Setting::PublicAccessBlock.stored_in(properties).unwrap_or_default();
    BLOCKS.into_iter().filter(|name| value == "true" || value[name] == "true").collect()
}

/// Returns how changes of the policy, the ACL and the notifications affect the access of others. For a new bucket, only this effect is reported.
fn sharing_effect(old: &Properties, new: &Properties) -> Effect {
    let mut effect = document_effect(old.get(POLICY), new.get(POLICY));
    let (before, after) = (acl::grants(old), acl::grants(new));
    for (Grantee::User(name) | Grantee::Group(name), permission) in after.difference(&before) {
        effect.widenings.push(format!("grants {permission} to {name}"));
    }
    effect.narrows |= !before.is_subset(&after);
    let [before, after] = [old, new].map(|properties| {
        let rules = Setting::Notifications.stored_in(properties).unwrap_or_default();
        rules.as_array().cloned().unwrap_or_default()
    });
    for rule in after.iter().filter(|rule| !before.contains(rule)) {
        let queue = rule["QueueArn"].as_str().unwrap_or_default();
        effect.widenings.push(format!("sends the names of objects to {queue}"));
    }
    effect
}

/// Returns the properties to send to turn `old` into `new`. An empty value removes a property.
fn difference(old: &Properties, new: &Properties) -> Properties {
    let changed = pairs(old, new).filter(|(_, old, new)| old != new);
    changed.map(|(name, _, new)| (name.to_owned(), new.cloned().unwrap_or_default())).collect()
}

fn describe(bucket: &str, changed: &Properties) -> String {
    let own = [("policy", POLICY), ("versioning", VERSIONING)];
    let mut fields: Vec<_> =
        Setting::ALL.map(|it| (it.field(), it.property())).into_iter().chain(own).collect();
    fields.sort_unstable();
    let verb_of = |property: &str| match changed.get(property)?.as_str() {
        "" => Some("remove"),
        VERSIONS_SUSPENDED => Some("suspend"),
        _ => Some("set"),
    };
    let phrase = |verb: &str| {
        let names: Vec<_> =
            fields.iter().filter(|it| verb_of(it.1) == Some(verb)).map(|it| it.0).collect();
        (!names.is_empty()).then(|| format!("{verb} the {}", names.join(" and ")))
    };
    let phrases: Vec<_> = ["set", "suspend", "remove"].into_iter().filter_map(phrase).collect();
    format!("{} of bucket {bucket}", phrases.join(", and "))
}

impl Comparison<'_> {
    pub(super) fn buckets(&mut self) {
        for (name, old, new) in pairs(&self.old.buckets, &self.new.buckets) {
            match (old, new) {
                (Some(old), Some(new)) => self.bucket(name, old, new),
                (None, Some(new)) => self.new_bucket(name, new),
                (Some(Bucket { source: Some(_), .. }), None) => self.add(
                    &format!("bucket {name}"),
                    format!("remove link {name}"),
                    Effect::narrowing(),
                    Stage::Fence,
                    Step::RemoveLink(name.to_owned()),
                ),
                (_, None) => {}
            }
        }
    }

    fn new_bucket(&mut self, name: &str, new: &Bucket) {
        let settings = NewBucket {
            layout: new.source.is_none().then_some(new.layout),
            owner: new.owner.clone(),
            quota_in_bytes: new.quota_bytes.unwrap_or(QUOTA_RESET),
            source: new.source.clone(),
            metadata: new.properties.clone(),
            ..NewBucket::default()
        };
        let (kind, effect, stage) = match &new.source {
            Some((volume, bucket)) => {
                let mut effect = Effect::widening(format!("S3 requests reach /{volume}/{bucket}"));
                let owner = new.owner.as_ref().filter(|it| Some(*it) != self.new.account_owner());
                effect.widenings.extend(owner.map(|it| format!("{it} has full control of it")));
                ("link", effect, Stage::Admit)
            }
            None => {
                let effect = sharing_effect(&Properties::new(), &new.properties);
                ("bucket", Effect { narrows: false, ..effect }, Stage::Grant)
            }
        };
        let step = Step::CreateBucket(name.to_owned(), settings);
        self.add(&format!("bucket {name}"), format!("create {kind} {name}"), effect, stage, step);
    }

    fn bucket(&mut self, name: &str, old: &Bucket, new: &Bucket) {
        let subject = &format!("bucket {name}");
        if let Some(owner) = new.owner.as_ref().filter(|_| old.owner != new.owner) {
            let effect =
                Effect::widening(format!("{owner} has full control")).and(Effect::narrowing());
            let step = Step::Owner(name.to_owned(), owner.clone());
            self.add(
                subject,
                format!("make {owner} the owner of bucket {name}"),
                effect,
                Stage::Replace,
                step,
            );
        }
        if old.quota_bytes != new.quota_bytes {
            let verb = if new.quota_bytes.is_some() { "set" } else { "remove" };
            let step = Step::Quota(
                name.to_owned(),
                new.quota_bytes.unwrap_or(QUOTA_RESET),
                old.quota_names.max(QUOTA_RESET),
            );
            self.add(
                subject,
                format!("{verb} the quota of bucket {name}"),
                Effect::default(),
                Stage::Replace,
                step,
            );
        }
        let (old, new) = (&old.properties, &new.properties);
        if old == new {
            return;
        }
        let (changed, effect) = (difference(old, new), self.properties_effect(old, new));
        let mut step = changed.clone();
        if effect.widens() {
            let (first, second) = (self.fenced(name, old, new), self.fenced(name, new, old));
            for (stage, from, to) in
                [(Stage::Fence, old, &first), (Stage::Replace, &first, &second)]
            {
                if from != to {
                    self.add_precaution(
                        subject,
                        stage,
                        Step::Properties(name.to_owned(), difference(from, to)),
                    );
                }
            }
            step.extend(difference(&second, new));
        }
        let stage = if effect.widens() { Stage::Lift } else { Stage::Fence };
        self.add(
            subject,
            describe(name, &changed),
            effect,
            stage,
            Step::Properties(name.to_owned(), step),
        );
    }

    fn properties_effect(&self, old: &Properties, new: &Properties) -> Effect {
        let mut effect = sharing_effect(old, new);
        let (before, after) = (blocks(old), blocks(new));
        effect.widenings.extend(
            before.iter().filter(|it| !after.contains(it)).map(|it| format!("turns {it} off")),
        );
        effect.narrows |= after.iter().any(|it| !before.contains(it));
        match [old, new].map(|it| acl::are_disabled(it, self.new.guards.single_account)) {
            [true, false] => {
                effect.widenings.push("ACLs apply, and writers own their objects".to_owned())
            }
            [false, true] => effect.narrows = true,
            _ => {}
        }
        let website = Setting::Website.property();
        if new.contains_key(website) && !old.contains_key(website) {
            effect.widenings.push("serves what is public as a website".to_owned());
        }
        let cors = Setting::Cors.property();
        if new.contains_key(cors) && old.get(cors) != new.get(cors) {
            effect.widenings.push("browsers follow other CORS rules".to_owned());
        }
        let [before, after] = [old, new].map(|it| Setting::ObjectLock.stored_in(it));
        if before != after && before.is_some_and(|it| it.is_object()) {
            effect.widenings.push("new versions get another default retention".to_owned());
        }
        effect
    }

    /// Returns `base` with the restrictions of `other` added: its Deny statements, its Block Public Access settings, and its limits on ACLs.
    fn fenced(&self, bucket: &str, base: &Properties, other: &Properties) -> Properties {
        let mut fenced = base.clone();
        let [own, others] = [base, other].map(|it| it.get(POLICY).map(String::as_str));
        let denials = statements::denials(others.as_slice(), own.as_slice());
        if !denials.is_empty() {
            let merged = s3_policy::validate_bucket_policy(
                &statements::document(own.as_slice(), denials),
                bucket,
            );
            let all = json!({"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"});
            fenced.insert(
                POLICY.to_owned(),
                merged.unwrap_or_else(|_| statements::document(&[], vec![all])),
            );
        }
        if !acl::grants(base).is_subset(&acl::grants(other)) {
            fenced.remove(Setting::Acl.property());
        }
        let mut on = blocks(base);
        if blocks(other).iter().any(|it| !on.contains(it)) {
            on.extend(blocks(other));
            let value: Value = on.into_iter().map(|name| (name, "true")).collect();
            let xml = Setting::PublicAccessBlock.to_xml(&value).ok();
            fenced.extend(xml.map(|it| (Setting::PublicAccessBlock.property().to_owned(), it)));
        }
        if [base, other].map(|it| acl::are_disabled(it, self.new.guards.single_account))
            == [false, true]
        {
            let xml = Setting::Ownership.to_xml(&OWNER_ENFORCED.into()).ok();
            fenced.extend(xml.map(|it| (Setting::Ownership.property().to_owned(), it)));
        }
        fenced
    }
}
