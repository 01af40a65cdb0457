//! The access keys of a run's users, the sessions of its role, and their revocation.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::Method;
use om_proto::identity::{AccessKey, Action, Entry, KeyChange, Provider, Role, RoleChange};
use ozone_client::OzoneClient;
use ozone_client::s3_secret::S3Secret;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use s3_identities::{Identities, new_key, times};
use serde_json::json;

use crate::s3::Credentials;
use crate::session::{Session, Testbed};
use crate::step::{KEYS, Key, Run, USERS, User};

/// How long a revocation may take: the manual's 10 s, plus time for a lookup that was in flight.
const REVOCATION_DELAY: Duration = Duration::from_secs(13);
const EVERYTHING: &str = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;

/// A user's credentials, in the order of [`KEYS`].
pub type Keyring = [Credentials; KEYS.len()];

async fn create_key(client: &OzoneClient, key: AccessKey) -> anyhow::Result<Credentials> {
    Identities(client).change(Action::CreateKey(key.clone())).await?;
    Ok(S3Secret { access_id: key.id, secret: key.secret }.into())
}

pub fn role_arn(name: &str) -> String {
    format!("arn:aws:iam:::role/{name}")
}

impl Testbed {
    async fn sts(
        &self,
        caller: Option<&Credentials>,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<Credentials> {
        let request = self.s3(caller.cloned(), Method::GET, "/".to_owned());
        let request = parameters.iter().fold(request, |it, (name, value)| it.query(name, value));
        let response = request.query("Version", "2011-06-15").expect().await?;
        let result = response.elements(&[&format!("{}Result", parameters[0].1)])?.pop();
        let result = result.with_context(|| response.text())?;
        let [access_id, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
            .map(|it| result.field(it).to_owned());
        Ok(Credentials { key: S3Secret { access_id, secret }, session_token: Some(token) })
    }

    async fn assume(
        &self,
        caller: &Credentials,
        role: &str,
        policy: Option<&str>,
    ) -> anyhow::Result<Credentials> {
        let arn = role_arn(role);
        let mut form =
            vec![("Action", "AssumeRole"), ("RoleArn", &arn), ("RoleSessionName", "run")];
        form.extend(policy.map(|it| ("Policy", it)));
        self.sts(Some(caller), &form).await
    }

    async fn accepts(&self, credentials: &Credentials) -> anyhow::Result<bool> {
        let request = self.s3(Some(credentials.clone()), Method::GET, "/".to_owned());
        Ok(request.send().await?.status.is_success())
    }

    /// Waits until all revocations are due, and tries their credentials.
    pub async fn compare_revoked(&self) -> anyhow::Result<()> {
        let revoked = std::mem::take(&mut *self.revoked.lock().unwrap());
        for (since, credentials) in revoked {
            tokio::time::sleep_until((since + REVOCATION_DELAY).into()).await;
            ensure!(!self.accepts(&credentials).await?, "{} works", credentials.key.access_id);
        }
        Ok(())
    }
}

impl Session<'_> {
    pub fn credentials(&self, user: User, key: Key) -> &Credentials {
        &self.keyrings[user as usize][key as usize]
    }

    pub async fn create_user_keys(
        &mut self,
        run: &Run,
        first_keys: Vec<[S3Secret; 2]>,
    ) -> anyhow::Result<()> {
        let limit = self.policy(std::slice::from_ref(&run.limit), true);
        for (user, [short, principal]) in USERS.into_iter().zip(first_keys) {
            let own = self.account(user).fs.client();
            let (expires, policy) = (Some(times::now() + 86_400_000), Some(EVERYTHING.to_owned()));
            let limited = AccessKey { expires, policy, ..new_key(&principal.access_id)? };
            let narrowed =
                AccessKey { policy: Some(limit.clone()), ..new_key(&principal.access_id)? };
            let (limited, narrowed) =
                (create_key(own, limited).await?, create_key(own, narrowed).await?);
            let [additional, temporary] = self.additional_keys(user).await?;
            let keyring =
                [short.into(), principal.into(), additional, limited, temporary, narrowed];
            self.keyrings.push(keyring);
        }
        self.limit = limit;
        Ok(())
    }

    async fn additional_keys(&self, user: User) -> anyhow::Result<[Credentials; 2]> {
        let key = create_key(self.cluster.client(), new_key(&self.account(user).name)?).await?;
        let temporary = self.cluster.sts(Some(&key), &[("Action", "GetSessionToken")]).await?;
        Ok([key, temporary])
    }

    /// Creates the role under test, a second role that may do everything and is only used to assume the first, and a provider.
    /// Returns a token of that provider.
    pub async fn create_roles(&self, policies: Vec<Entry>) -> anyhow::Result<String> {
        let (identities, issuer) =
            (Identities(self.cluster.client()), format!("{}.invalid", self.role));
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key_raw())});
        let (url, keys) = (format!("https://{issuer}"), Some(json!({"keys": [jwk]}).to_string()));
        let claims =
            json!({"iss": url, "sub": "job", "aud": "s3", "exp": times::now() / 1000 + 86_400});
        let signed =
            [json!({"alg": "EdDSA"}), claims].map(|it| BASE64.encode(it.to_string())).join(".");
        let provider =
            Provider { url, keys, client_ids: vec!["s3".to_owned()], ..Default::default() };
        identities.change(Action::CreateProvider(provider)).await?;

        let mut trusted = USERS.map(|user| self.account(user).name.clone()).to_vec();
        trusted.push(role_arn(&self.first_role()));
        let trust_policy = json!({"Statement": [
            {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": trusted}},
            {"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
             "Principal": {"Federated": format!("arn:aws:iam:::oidc-provider/{issuer}")},
             "Condition": {"StringEquals": {format!("{issuer}:sub"): "job"}}},
        ]});
        let template = Role { trust_policy: trust_policy.to_string(), ..Role::default() };
        let everything = vec![Entry::new("everything", EVERYTHING)];
        for (name, policies) in [(self.first_role(), everything), (self.role.clone(), policies)] {
            identities
                .change(Action::CreateRole(Role { name, policies, ..template.clone() }))
                .await?;
        }
        Ok(format!("{signed}.{}", BASE64.encode(key.sign(signed.as_bytes())?)))
    }

    fn first_role(&self) -> String {
        format!("first-{}", self.role)
    }

    /// Assumes the role in several ways. None of the sessions may keep a permission of the caller that assumed it.
    pub async fn assume_role(&self) -> anyhow::Result<Keyring> {
        let (cluster, role) = (self.cluster, &self.role);
        let (alice, arn) = (self.credentials(User::Alice, Key::OfShortName), role_arn(role));
        let web_identity = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("RoleArn", &arn),
            ("RoleSessionName", "run"),
            ("WebIdentityToken", &self.web_token),
        ];
        Ok([
            cluster.assume(alice, role, None).await?,
            cluster.assume(self.credentials(User::Bob, Key::OfPrincipal), role, None).await?,
            cluster.assume(self.credentials(User::Carol, Key::Additional), role, None).await?,
            cluster
                .assume(&cluster.assume(alice, &self.first_role(), None).await?, role, None)
                .await?,
            cluster.sts(None, &web_identity).await?,
            cluster.assume(alice, role, Some(&self.limit)).await?,
        ])
    }

    pub async fn revoke(&mut self, user: User) -> anyhow::Result<()> {
        let (action, mut ended) = if user == User::Role {
            let (name, secret) = (self.role.clone(), Some(String::new()));
            let change = RoleChange { name, secret, ..RoleChange::default() };
            (Action::UpdateRole(change), KEYS.map(|key| (user, key)).to_vec())
        } else {
            let id = self.credentials(user, Key::Additional).key.access_id.clone();
            let change = KeyChange { user: self.account(user).name.clone(), id, is_disabled: true };
            (Action::UpdateKey(change), vec![(user, Key::Additional), (user, Key::Temporary)])
        };
        ended.extend((user == User::Carol).then_some((User::Role, Key::Additional)));
        // The keys with a limiting policy are skipped, because that policy denies the request with which credentials are tried.
        ended.retain(|(_, key)| *key != Key::Narrowed);
        let ended: Vec<_> =
            ended.iter().map(|(user, key)| self.credentials(*user, *key).clone()).collect();
        for credentials in &ended {
            ensure!(
                self.cluster.accepts(credentials).await?,
                "{} fails",
                credentials.key.access_id
            );
        }
        Identities(self.cluster.client()).change(action).await?;
        self.cluster
            .revoked
            .lock()
            .unwrap()
            .extend(ended.into_iter().map(|it| (Instant::now(), it)));
        if user != User::Role {
            let (new, keyring) =
                (self.additional_keys(user).await?, &mut self.keyrings[user as usize]);
            [keyring[Key::Additional as usize], keyring[Key::Temporary as usize]] = new;
        }
        self.keyrings[User::Role as usize] = self.assume_role().await?;
        Ok(())
    }
}
