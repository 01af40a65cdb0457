//! The calls for delegation tokens.

use std::future::{Ready, ready};

use super::NamenodeCall;
use crate::exception::{Class, Result};
use crate::proto::{Empty, Number, Text, TokenMessage};
use crate::tokens::Tokens;

impl NamenodeCall<'_> {
    fn tokens(&self) -> Result<&Tokens> {
        let tokens = self.shared.users.tokens.as_deref().filter(|_| self.context.proof.is_own());
        tokens.ok_or_else(|| Class::Io.with("Delegation tokens can be issued, renewed and cancelled only with Kerberos authentication"))
    }

    /// Without security the reply is empty.
    pub(super) fn issue_token(&self, renewer: Text) -> Ready<Result<TokenMessage>> {
        let owner = (&*self.context.principal, self.context.real_user.as_deref());
        let issue = |_| {
            self.tokens().map(|tokens| tokens.issue("HDFS_DELEGATION_TOKEN", owner, &renewer.text))
        };
        ready(
            self.shared
                .users
                .tokens
                .as_ref()
                .map(issue)
                .transpose()
                .map(|token| TokenMessage { token }),
        )
    }

    pub(super) async fn renew_token(&self, request: TokenMessage) -> Result<Number> {
        let (tokens, token) = (self.tokens()?, request.token.unwrap_or_default());
        let value = tokens.renew(&token, &self.context.user)?;
        tokens.confirm(&token.identifier, &self.namespace).await.map(|()| Number { value })
    }

    pub(super) async fn cancel_token(&self, request: TokenMessage) -> Result<Empty> {
        self.tokens()?
            .cancel(&request.token.unwrap_or_default(), &self.namespace)
            .await
            .map(|()| Empty {})
    }
}
