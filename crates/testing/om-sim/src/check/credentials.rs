//! Checks that valid credentials work and revoked ones fail, by having the OM sign with every credential that has ever been valid, as a gateway does.

use anyhow::Result;
use om_proto::Status;
use om_proto::identity::signer::Kind;
use om_proto::identity::{Response, Signer, Signing, Subject};

use crate::oracle::{Credential, Rule, Violation, require, short_name};
use crate::world::World;

impl World {
    pub(super) async fn check_credentials(&self) -> Result<()> {
        let known = self.oracle().bucket.identities.clone();
        let valid = known.credentials(self.cluster.now());
        for credential in &valid {
            let rule = Rule::CredentialWorksUntilRevoked;
            let fails = || Violation { rule, detail: format!("{credential:?} fails") };
            let signed = self.sign(credential).await?.ok_or_else(fails)?;
            let mut signatures = self.signatures.borrow_mut();
            let first = signatures.entry(credential.clone()).or_insert(signed.signature.clone());
            require!(*first == signed.signature, rule, "the secret of {credential:?} has changed");
            let user = known.keys[&credential.key].user;
            require!(signed.keys[0].user == user, rule, "{credential:?} is not one of {user}");
            require!(
                signed.policies.is_empty() != known.denied.contains(short_name(user)),
                Rule::PoliciesLiveAsLongAsTheirUser,
                "{user} has the policies {:?}",
                signed.policies
            );
        }
        let mut revoked = self.signatures.borrow().clone();
        revoked.retain(|credential, _| !valid.contains(credential));
        for (credential, signature) in revoked {
            let works = self.sign(&credential).await?.is_some_and(|it| it.signature == signature);
            require!(!works, Rule::RevokedCredentialFails, "{credential:?} works");
        }
        Ok(())
    }

    /// Has the OM sign a fixed text with a credential. Returns `None` if the OM does not know the credential.
    async fn sign(&self, credential: &Credential) -> Result<Option<Response>> {
        let role = credential.role.map(|(name, _)| Kind::Role(name.to_owned()));
        let kinds = [Kind::Key(credential.key.clone())].into_iter().chain(role);
        let signers = kinds.map(|kind| Signer { kind: Some(kind) }).collect();
        let signing = Signing { signers, text: Some("text".to_owned()), ..Signing::default() };
        match self.identities().query(Subject::Signing(signing)).await {
            Err(error) if error.status() == Some(Status::AccessIdNotFound) => Ok(None),
            signed => Ok(Some(signed?)),
        }
    }
}
