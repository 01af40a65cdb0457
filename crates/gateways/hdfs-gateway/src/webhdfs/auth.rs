//! Who sends a WebHDFS request, and the operations on delegation tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use hadoop_auth::writable::{put_part, take_part};
use ozone_http::axum::http::request::Parts;
use ozone_http::{OverTls, Remote, Visitor};
use serde_json::{Value, json};

use super::{Server, WebHdfsRequest};
use crate::exception::{Class, Result};
use crate::proto::Token;

pub struct Caller {
    /// The effective user's short name.
    pub user: String,
    /// Who acts for that user.
    real_user: Option<String>,
    has_ticket: bool,
}

/// Hadoop's `Token.encodeToUrlString`.
fn encode(token: &Token) -> String {
    let mut bytes = Vec::new();
    for part in
        [&token.identifier[..], &token.password, token.kind.as_bytes(), token.service.as_bytes()]
    {
        put_part(&mut bytes, part);
    }
    URL_SAFE_NO_PAD.encode(bytes)
}

fn decode(text: &str) -> Result<Token> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).unwrap_or_default();
    let mut rest = &bytes[..];
    let mut part = || take_part(&mut rest).map(Bytes::copy_from_slice);
    let (identifier, password) = part()
        .zip(part())
        .ok_or_else(|| Class::InvalidToken.with("The delegation token is malformed"))?;
    Ok(Token { identifier, password, ..Token::default() })
}

impl Server {
    /// `visitor` is who has passed SPNEGO. Without security, the name in the request is not verified.
    pub(super) async fn caller(
        &self,
        call: &WebHdfsRequest,
        head: &Parts,
        visitor: Option<Visitor>,
    ) -> Result<Caller> {
        let has_ticket = visitor.is_some();
        let user = match (&self.users.tokens, visitor) {
            (_, Some(visitor)) => {
                if let Some(issued) = visitor.key_issued_ms {
                    self.users
                        .namespace(&visitor.name)
                        .fs
                        .client()
                        .check_key_file(&visitor.principal, issued)
                        .await?;
                }
                visitor.name
            }
            (Some(tokens), None) => {
                let token = decode(call.required("delegation")?)?;
                let user = tokens.short_name(&tokens.verify(&token)?.owner);
                tokens.confirm(&token.identifier, &self.users.namespace(&user)).await?;
                return Ok(Caller { user, real_user: None, has_ticket });
            }
            (None, None) => {
                let missing =
                    || Class::Security.with("Authentication required: set the parameter user.name");
                call.text("user.name").ok_or_else(missing)?.to_owned()
            }
        };
        let (Some(other), Some(Remote(ip))) =
            (call.text("doas").filter(|other| *other != user), head.extensions.get())
        else {
            return Ok(Caller { user, real_user: None, has_ticket });
        };
        self.proxy_users
            .check(&user, other, *ip)
            .await
            .map_err(|reason| Class::Authorization.with(reason))?;
        Ok(Caller { user: other.to_owned(), real_user: Some(user), has_ticket })
    }

    /// `GET GETDELEGATIONTOKEN`, `PUT RENEWDELEGATIONTOKEN` and `PUT CANCELDELEGATIONTOKEN`.
    pub(super) async fn delegate(
        &self,
        caller: &Caller,
        call: &WebHdfsRequest,
        head: &Parts,
    ) -> Result<Option<Value>> {
        let (tokens, namespace) = (self.users.tokens.as_ref(), self.users.namespace(&caller.user));
        match (call.operation.as_str(), tokens.filter(|_| caller.has_ticket)) {
            ("GETDELEGATIONTOKEN", None) if tokens.is_none() => Ok(Some(json!({ "Token": null }))),
            (_, None) => Err(Class::Io.with("Delegation tokens can be issued, renewed and cancelled only with Kerberos authentication")),
            ("GETDELEGATIONTOKEN", Some(tokens)) => {
                let kind = if head.extensions.get::<OverTls>().is_some() { "SWEBHDFS delegation" } else { "WEBHDFS delegation" };
                let renewer = call.text("renewer").unwrap_or(&caller.user);
                let token = tokens.issue(kind, (&caller.user, caller.real_user.as_deref()), renewer);
                Ok(Some(json!({"Token": {"urlString": encode(&token)}})))
            }
            ("RENEWDELEGATIONTOKEN", Some(tokens)) => {
                let token = decode(call.required("token")?)?;
                let expiry = tokens.renew(&token, &caller.user)?;
                tokens.confirm(&token.identifier, &namespace).await.map(|()| Some(json!({ "long": expiry })))
            }
            (_, Some(tokens)) => tokens.cancel(&decode(call.required("token")?)?, &namespace).await.map(|()| None),
        }
    }
}
