//! Applies random manifests to a model of the cluster, and checks with the real policy engine what is allowed after each single request.

use std::collections::BTreeSet;

use om_proto::identity::{Action, Attachment, Entry, Holder};
use s3_policy::{AccessRequest, Policy, Verdict};
use seeded::{Random, seeds};
use serde_json::{Value, json};

use super::{applied, empty};
use crate::manifest::compare::{Step, schedule};
use crate::manifest::state::{Key, Rights, Role, State};
use crate::manifest::{Mode, yaml};

const USERS: [&str; 2] = ["ann", "bob"];
const SECRETS: [&str; 2] = ["first secret", "second secret"];
const ACTIONS: [&str; 2] = ["s3:GetObject", "s3:PutObject"];
const OBJECTS: [&str; 2] = ["arn:aws:s3:::data/a", "arn:aws:s3:::data/b"];

/// Draws manifests.
struct Generator(Random);

impl Generator {
    fn some<'a>(&mut self, all: &[&'a str]) -> Vec<&'a str> {
        all.iter().copied().filter(|_| self.0.index(2) == 0).collect()
    }

    fn policy(&mut self, has_principal: bool) -> Value {
        let count = 1 + self.0.index(2);
        let statement = |_| {
            let mut statement = json!({
                "Effect": self.0.of(&["Allow", "Allow", "Deny"]),
                "Action": self.0.of(&[ACTIONS[0], ACTIONS[1], "s3:*"]),
                "Resource": self.0.of(&[OBJECTS[0], OBJECTS[1], "arn:aws:s3:::data/*"]),
            });
            if has_principal {
                statement["Principal"] = json!({"AWS": self.0.of(&["*", "ann", "bob"])});
            }
            statement
        };
        json!({"Statement": (0..count).map(statement).collect::<Value>()})
    }

    fn rights(&mut self) -> Value {
        let policies: Value =
            self.some(&["x", "y"]).into_iter().map(|name| (name, self.policy(false))).collect();
        json!({"policies": policies, "attach": self.some(&["p", "q"])})
    }

    fn manifest(&mut self) -> Value {
        let mut manifest = json!({"policies": {"p": self.policy(false), "q": self.policy(false)}});
        for name in USERS {
            let mut user = self.rights();
            user["groups"] = self.some(&["g", "h"]).into();
            user["secret"] = self.0.of(&SECRETS).into();
            user["disabled"] = (self.0.index(6) == 0).into();
            let limit = if self.0.index(2) == 0 { self.policy(false) } else { "none".into() };
            let key = json!({"secret": self.0.of(&SECRETS), "policy": limit, "disabled": self.0.index(4) == 0});
            user["keys"] =
                if self.0.index(4) == 0 { json!({}) } else { json!({format!("{name}-key"): key}) };
            manifest["users"][name] = user;
        }
        manifest["groups"] = json!({"g": self.rights(), "h": self.rights()});
        manifest["roles"] = json!({});
        if self.0.index(4) != 0 {
            manifest["roles"]["r"] = self.rights();
            let trust = json!({"Effect": "Allow", "Principal": {"AWS": self.0.of(&USERS)}, "Action": "sts:AssumeRole"});
            manifest["roles"]["r"]["trust"] = json!({"Statement": trust});
        }
        let policy = if self.0.index(3) == 0 { "none".into() } else { self.policy(true) };
        manifest["buckets"]["data"] = json!({"policy": policy});
        manifest
    }

    /// `old` with some parts of `new`, so that small changes occur too.
    fn mix(&mut self, old: &Value, new: &Value, odds: usize, depth: usize) -> Value {
        match (old.as_object(), new.as_object()) {
            (Some(fields), Some(others))
                if depth > 0
                    && fields.keys().eq(others.keys())
                    && !fields.contains_key("Statement") =>
            {
                fields
                    .iter()
                    .map(|(name, old)| (name.clone(), self.mix(old, &new[name], odds, depth - 1)))
                    .collect()
            }
            _ => if self.0.index(odds) == 0 { new } else { old }.clone(),
        }
    }
}

fn rights_of<'a>(state: &'a mut State, holder: &Holder) -> &'a mut Rights {
    match holder.parts() {
        ("user", name) => &mut state.users.get_mut(name).unwrap().rights,
        ("group", name) => state.groups.entry(name.to_owned()).or_default(),
        (_, name) => &mut state.roles.get_mut(name).unwrap().rights,
    }
}

fn store_key(state: &mut State, key: om_proto::identity::AccessKey) {
    let stored = state.users.get_mut(&key.user).unwrap().keys.entry(key.id).or_default();
    *stored = Key {
        secret: Some(key.secret),
        policy: key.policy,
        is_disabled: stored.is_disabled,
        ..Key::default()
    };
}

fn send(state: &mut State, step: Step) {
    match step {
        Step::Inline(holder, name, Some(text)) => {
            drop(rights_of(state, &holder).inline.insert(name, text))
        }
        Step::Inline(holder, name, None) => drop(rights_of(state, &holder).inline.remove(&name)),
        Step::Member { user, group, joins } => {
            let groups = &mut state.users.get_mut(&user).unwrap().groups;
            assert!(if joins { groups.insert(group) } else { groups.remove(&group) });
        }
        Step::Properties(name, changed) => {
            let properties = &mut state.buckets.get_mut(&name).unwrap().properties;
            properties.extend(changed);
            properties.retain(|_, value| !value.is_empty());
        }
        Step::LockKey(key) => {
            store_key(state, om_proto::identity::AccessKey { secret: "unknown".to_owned(), ..key })
        }
        Step::Identity(action) => change(state, action),
        _ => unreachable!("the manifests need no other request"),
    }
}

fn change(state: &mut State, action: Action) {
    match action {
        Action::CreateKey(key) => store_key(state, key),
        Action::UpdateKey(it) => {
            state.users.get_mut(&it.user).unwrap().keys.get_mut(&it.id).unwrap().is_disabled =
                it.is_disabled
        }
        Action::DeleteKey(it) => drop(state.users.get_mut(&it.user).unwrap().keys.remove(&it.id)),
        Action::UpdateUser(it) => {
            state.users.get_mut(&it.name).unwrap().is_disabled = it.is_disabled()
        }
        Action::CreateGroup(it) => drop(state.groups.entry(it.name).or_default()),
        Action::CreatePolicy(mut it) => {
            drop(state.policies.insert(it.name, it.versions.remove(0).document))
        }
        Action::Attach(Attachment { policy, holder }) => {
            assert!(rights_of(state, &holder.unwrap()).attached.insert(policy));
        }
        Action::Detach(Attachment { policy, holder }) => {
            assert!(rights_of(state, &holder.unwrap()).attached.remove(&policy));
        }
        Action::CreateRole(it) => {
            let inline =
                it.policies.into_iter().map(|Entry { name, value }| (name, value)).collect();
            let (trust, rights) = (it.trust_policy, Rights { inline, ..Rights::default() });
            state.roles.insert(
                it.name,
                Role {
                    trust,
                    rights,
                    session_seconds_max: it.session_seconds_max,
                    ..Role::default()
                },
            );
        }
        Action::UpdateRole(it) => {
            state.roles.get_mut(&it.name).unwrap().trust = it.trust_policy.unwrap()
        }
        Action::DeleteRole(name) => drop(state.roles.remove(&name)),
        _ => unreachable!("the manifests need no other request"),
    }
}

/// Every request that the state allows: anonymously, with a key and a secret, or with the role that these get.
fn allowed(state: &State) -> BTreeSet<String> {
    let bucket = state.buckets["data"]
        .properties
        .get(s3_authz::POLICY)
        .map(|it| Policy::read(it, false).unwrap());
    let mut callers = vec![("anonymous".to_owned(), None, Vec::new(), None)];
    for (name, user) in state.users.iter().filter(|(_, user)| !user.is_disabled) {
        for (id, key) in &user.keys {
            let Some(secret) =
                key.secret.as_deref().filter(|it| !key.is_disabled && SECRETS.contains(it))
            else {
                continue;
            };
            callers.push((
                format!("{id}, {secret}"),
                Some(name.as_str()),
                state.documents_of(user),
                key.policy.as_deref(),
            ));
            for role in state.roles.values().filter(|role| role.trust.contains(name.as_str())) {
                callers.push((
                    format!("r by {id}, {secret}"),
                    Some("role:r"),
                    state.documents(&role.rights).collect(),
                    None,
                ));
            }
        }
    }
    let mut allowed = BTreeSet::new();
    for (who, caller, documents, limit) in callers {
        let read = |text: &str| Policy::read(text, true).unwrap();
        let (policies, limit): (Vec<_>, _) =
            (documents.into_iter().map(read).collect(), limit.map(read));
        let context = &s3_policy::context(caller, 0);
        for (action, resource) in
            ACTIONS.into_iter().flat_map(|action| OBJECTS.map(|object| (action, object)))
        {
            let judge = |policy: &Policy| {
                policy.evaluate(&AccessRequest { action, resource, caller, context })
            };
            let verdict =
                policies.iter().chain(&bucket).map(judge).fold(Verdict::Silent, Verdict::and);
            if verdict == Verdict::Allow && limit.iter().all(|it| judge(it) == Verdict::Allow) {
                allowed.insert(format!("{who}: {action} {resource}"));
            }
        }
    }
    allowed
}

#[test]
fn no_moment_allows_more_than_either_state_and_every_widening_is_reported() {
    for seed in seeds(0..100) {
        let random = &mut Generator(Random::new(seed));
        let (first, other) = (random.manifest(), random.manifest());
        let second = random.mix(&first, &other, [1, 3, 10][seed as usize % 3], 5);
        let old = applied(&first.to_string(), &empty(), Mode::Merge).unwrap();
        let new = applied(&second.to_string(), &old, [Mode::Merge, Mode::Prune][random.0.index(2)])
            .unwrap();
        let (before, after) = (allowed(&old), allowed(&new));
        let (mut state, mut widens) = (old.clone(), false);
        for scheduled in schedule(&old, &new, 0) {
            widens |= scheduled.completes.is_some_and(|it| it.effect.widens());
            send(&mut state, scheduled.step);
            let excess: Vec<_> = allowed(&state)
                .into_iter()
                .filter(|it| !before.contains(it) && !after.contains(it))
                .collect();
            assert!(
                excess.is_empty(),
                "seed {seed}, at {}: {excess:?}\n{first}\n{second}",
                scheduled.subject
            );
            // The next run must finish a run that was interrupted at this point.
            if random.0.index(20) == 0 {
                let resumed = applied(&second.to_string(), &state, Mode::Prune).unwrap();
                let mut rest = state.clone();
                schedule(&state, &resumed, 0).into_iter().for_each(|it| send(&mut rest, it.step));
                assert_eq!(
                    allowed(&rest),
                    allowed(&applied(&second.to_string(), &old, Mode::Prune).unwrap()),
                    "seed {seed}"
                );
            }
        }
        assert!(state == new, "seed {seed}");
        assert!(widens || after.is_subset(&before), "seed {seed}");
        let exported = applied(&yaml::write(&new.to_json()), &new, Mode::Prune).unwrap();
        assert!(schedule(&new, &exported, 0).is_empty(), "seed {seed}");
    }
}
