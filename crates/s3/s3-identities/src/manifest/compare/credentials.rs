//! Compares the means by which callers authenticate: access keys and OpenID Connect providers.

use om_proto::identity::{AccessKey, Action, KeyChange, Provider};

use super::{Comparison, Stage, Step, admission_stage, document_effect, pairs};
use crate::manifest::Report;
use crate::manifest::state::{Key, User};
use crate::manifest::statements::Effect;
use crate::times;

/// A placeholder audience for a provider that must temporarily accept no token. An empty list would accept every audience.
const NO_AUDIENCE: &str = "ozone-admin-apply-in-progress";

fn wire(user: &str, id: &str, key: &Key) -> AccessKey {
    AccessKey {
        id: id.to_owned(),
        user: user.to_owned(),
        secret: key.secret.clone().unwrap_or_default(),
        expires: key.expires,
        policy: key.policy.clone(),
        description: key.description.clone(),
        ..AccessKey::default()
    }
}

/// Returns the end of a change's description if a restricting field is removed or replaced, and otherwise an empty string.
fn lifted(field: &str, old: Option<&String>, new: Option<&String>) -> String {
    match (old, new) {
        (Some(_), None) => format!(", and remove its {field}"),
        (Some(old), Some(new)) if old != new => format!(", and replace its {field}"),
        _ => String::new(),
    }
}

/// Compares the expiry and the policy of a key. Returns the end of the change's description, and its effect.
fn limit_changes(old: &Key, new: &Key) -> (String, Effect) {
    let (text, expiry) = match (old.expires, new.expires) {
        (Some(_), None) => {
            (", and remove its expiry".to_owned(), Effect::widening("the key never expires"))
        }
        (Some(old), Some(new)) if old < new => {
            let time = times::format(new);
            (
                format!(", and postpone its expiry to {time}"),
                Effect::widening(format!("the key works until {time}")),
            )
        }
        (old, new) => (String::new(), Effect { narrows: old != new, ..Effect::default() }),
    };
    let policy = match (&old.policy, &new.policy) {
        (Some(_), None) => Effect::widening("the key has all rights of its user"),
        (None, Some(_)) => Effect::narrowing(),
        (old, new) => document_effect(old.as_ref(), new.as_ref()),
    };
    (text + &lifted("policy", old.policy.as_ref(), new.policy.as_ref()), expiry.and(policy))
}

fn provider_difference(old: &Provider, new: &Provider) -> (String, Effect) {
    let (mut text, mut effect) = (format!("update provider {}", new.url), Effect::default());
    for id in old.client_ids.iter().filter(|id| !new.client_ids.contains(id)) {
        text += &format!(", and remove its audience {id}");
        effect.narrows = true;
    }
    for id in new.client_ids.iter().filter(|id| !old.client_ids.contains(id)) {
        effect = effect.and(match old.client_ids.is_empty() {
            true => Effect::narrowing(),
            false => Effect::widening(format!("accepts tokens for {id}")),
        });
    }
    for (field, old, new) in [
        ("jwks", &old.keys, &new.keys),
        ("ca", &old.certificates, &new.certificates),
        ("policy-claim", &old.policy_claim, &new.policy_claim),
        ("role", &old.role, &new.role),
    ] {
        text += &lifted(field, old.as_ref(), new.as_ref());
        match (field, new) {
            _ if old == new => {}
            ("policy-claim" | "role", None) => effect.narrows = true,
            // Setting a default role widens nothing, because the role's trust policy still decides.
            ("role", Some(_)) => {}
            ("policy-claim", Some(claim)) => effect
                .widenings
                .push(format!("tokens get the policies that their claim {claim} names")),
            _ => effect.widenings.push(format!("verifies tokens with another {field}")),
        }
        effect.narrows |= old != new && old.is_some();
    }
    if old.url != new.url {
        effect = effect
            .and(Effect::widening(format!("accepts the issuer {}", new.url)))
            .and(Effect::narrowing());
    }
    (text, effect)
}

/// Describes what replacing the settings of a provider removes and widens.
pub fn provider_changes(old: &Provider, new: &Provider) -> Report {
    let (description, effect) = provider_difference(old, new);
    Report::new(description, &effect)
}

impl Comparison<'_> {
    /// Schedules the changes of a user's access keys. `has_other_rights` says whether the permissions of the keys change too.
    pub(super) fn keys(
        &mut self,
        user: &str,
        old_user: &User,
        new_user: &User,
        has_other_rights: bool,
    ) {
        let subject = &format!("user {user}");
        for (id, old, new) in
            pairs(&old_user.keys, &new_user.keys).filter(|(_, old, new)| old != new)
        {
            let what = format!("access key {id} of user {user}");
            let change =
                |is_disabled| KeyChange { user: user.to_owned(), id: id.to_owned(), is_disabled };
            let switch = |is_disabled| Step::Identity(Action::UpdateKey(change(is_disabled)));
            let Some(new) = new else {
                self.add(
                    subject,
                    format!("remove {what}"),
                    Effect::narrowing(),
                    Stage::Fence,
                    Step::Identity(Action::DeleteKey(change(false))),
                );
                continue;
            };
            let now = self.now;
            let works = |key: &Key, user: &User| {
                !(key.is_disabled || user.is_disabled || key.is_expired(now))
            };
            let store = Step::Identity(Action::CreateKey(wire(user, id, new)));
            let Some(old) = old else {
                // The OM cannot create a key in the disabled state, so the key has a random secret until it has been disabled.
                if new.is_disabled {
                    self.add_part(subject, Stage::Admit, Step::LockKey(wire(user, id, new)));
                    self.add_part(subject, Stage::Admit, switch(true));
                }
                let effect = if works(new, new_user) {
                    Effect::widening("its secret works")
                } else {
                    Effect::default()
                };
                self.add(subject, format!("create {what}"), effect, Stage::Admit, store);
                continue;
            };
            if new.is_disabled && !old.is_disabled {
                self.add(
                    subject,
                    format!("disable {what}"),
                    Effect::narrowing(),
                    Stage::Fence,
                    switch(true),
                );
            }
            if *old != (Key { is_disabled: old.is_disabled, ..new.clone() }) {
                let (text, mut effect) = limit_changes(old, new);
                if old.secret != new.secret && works(old, old_user) && works(new, new_user) {
                    effect = effect
                        .and(Effect::widening("another secret works"))
                        .and(Effect::narrowing());
                }
                // The old secret and limits must never be combined with the new permissions, nor the new ones with the old permissions.
                if effect.widens() && effect.narrows && has_other_rights {
                    self.add_precaution(subject, Stage::Fence, Step::LockKey(wire(user, id, old)));
                }
                let stage = if effect.narrows { admission_stage(&effect) } else { Stage::Admit };
                self.add(subject, format!("update {what}{text}"), effect, stage, store);
            }
            if old.is_disabled && !new.is_disabled {
                self.add(
                    subject,
                    format!("enable {what}"),
                    Effect::widening("its secret works again"),
                    Stage::Admit,
                    switch(false),
                );
            }
        }
    }

    pub(super) fn provider(&mut self, name: &str, old: Option<&Provider>, new: Option<&Provider>) {
        let subject = &format!("provider {name}");
        let store = |provider: &Provider| Step::Identity(Action::CreateProvider(provider.clone()));
        match (old, new) {
            (Some(old), None) => {
                let step = Step::Identity(Action::DeleteProvider(name.to_owned()));
                self.add(
                    subject,
                    format!("remove provider {}", old.url),
                    Effect::narrowing(),
                    Stage::Fence,
                    step,
                );
            }
            (None, Some(new)) => {
                let closed = Provider { client_ids: vec![NO_AUDIENCE.to_owned()], ..new.clone() };
                self.add_part(subject, Stage::Declare, store(&closed));
                let effect =
                    Effect::widening(format!("accepts tokens for {}", new.client_ids.join(", ")));
                self.add(
                    subject,
                    format!("create provider {}", new.url),
                    effect,
                    Stage::Admit,
                    store(new),
                );
            }
            (Some(old), Some(new)) if old != new => {
                let (description, effect) = provider_difference(old, new);
                let mut narrowed = old.clone();
                narrowed.client_ids.retain(|id| new.client_ids.contains(id));
                narrowed.policy_claim.take_if(|claim| new.policy_claim.as_ref() != Some(claim));
                if effect.widens() && narrowed != *old {
                    narrowed
                        .client_ids
                        .extend(narrowed.client_ids.is_empty().then(|| NO_AUDIENCE.to_owned()));
                    self.add_precaution(subject, Stage::Fence, store(&narrowed));
                }
                let stage = admission_stage(&effect);
                self.add(subject, description, effect, stage, store(new));
            }
            _ => {}
        }
    }
}
