//! The OpenID Connect providers that sign the tokens of all their customers as one issuer.
//!
//! Anybody can become a customer there, and choose most claims. So only a condition that names the customer keeps unknown users out. The
//! table has the providers of "Identity-provider controls for shared OIDC providers" in AWS's IAM guide, and some that it lacks.

#[cfg(test)]
mod tests;

use self::Position::{After, Domain, Segment, Whole};
use crate::claims;
use crate::condition::Condition;
use crate::statement::Statement;

/// The characters that end a segment of a claim. GitHub appends an id to a name with `@`.
const SEPARATORS: [char; 3] = [':', '/', '@'];

/// The part of a claim's value that identifies the customer.
#[derive(Clone, Copy)]
enum Position {
    Whole,
    /// The segment with this index.
    Segment(usize),
    /// The segment that follows one of these labels, in a claim whose layout the customer chooses.
    After(&'static [&'static str]),
    /// The domain of an email address.
    Domain,
}

/// The claims or whole condition keys that identify a provider's customer, with the most common one first.
type CustomerKeys = &'static [(&'static str, Position)];

const GITHUB_LABELS: &[&str] = &[
    "repo",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
    "job_workflow_ref",
    "workflow_ref",
    "enterprise",
    "enterprise_id",
    "actor",
    "actor_id",
];

fn customer_keys(provider: &str) -> Option<CustomerKeys> {
    Some(match provider.to_ascii_lowercase().trim_end_matches('/') {
        "token.actions.githubusercontent.com" | "vstoken.actions.githubusercontent.com" => &[
            ("sub", After(GITHUB_LABELS)),
            ("repository", Segment(0)),
            ("repository_id", Whole),
            ("repository_owner", Whole),
            ("repository_owner_id", Whole),
            ("job_workflow_ref", Segment(0)),
            ("workflow_ref", Segment(0)),
            ("enterprise", Whole),
            ("enterprise_id", Whole),
            ("actor", Whole),
            ("actor_id", Whole),
        ],
        "oidc-configuration.audit-log.githubusercontent.com" => &[("sub", Whole)],
        // GitLab issues tokens both to pipelines and to people who log in.
        "gitlab.com" => &[
            ("sub", Segment(1)),
            ("namespace_id", Whole),
            ("namespace_path", Segment(0)),
            ("project_id", Whole),
            ("project_path", Segment(0)),
            ("user_id", Whole),
            ("user_login", Whole),
            ("preferred_username", Whole),
            ("groups_direct", Segment(0)),
            ("email", Domain),
        ],
        "agent.buildkite.com" => &[
            ("sub", Segment(1)),
            ("organization_id", Whole),
            ("organization_slug", Whole),
            ("pipeline_id", Whole),
            ("aws:requesttag/organization_id", Whole),
            ("aws:requesttag/organization_slug", Whole),
        ],
        "app.terraform.io" | "app.eu.terraform.io" => &[
            ("sub", Segment(1)),
            ("terraform_organization_id", Whole),
            ("terraform_organization_name", Whole),
            ("terraform_project_id", Whole),
            ("terraform_workspace_id", Whole),
            ("terraform_full_workspace", Segment(1)),
        ],
        "oidc.codefresh.io"
        | "oidc.deno.com"
        | "proidc.upbound.io"
        | "scalr.io"
        | "studio.datachain.ai/api"
        | "tokens.cloud.shisho.dev" => &[("sub", Segment(1))],
        // These issuers belong to IBM Turbonomic. Other paths on the same hosts belong to private clusters.
        "oidc.op1.openshiftapps.com/2c51blsaqa9gkjt0o9rt11mle8mmropu"
        | "oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb"
        | "rh-oidc.s3.us-east-1.amazonaws.com/22ejnvnnturfmt6km08idd0nt4hekbn7"
        | "rh-oidc.s3.us-east-1.amazonaws.com/23e3sd27sju1hoou6ohfs68vbno607tr"
        | "rh-oidc.s3.us-east-1.amazonaws.com/23ne21h005qjl3n33d8dui5dlrmv2tmg"
        | "rh-oidc.s3.us-east-1.amazonaws.com/24jrf12m5dj7ljlfb4ta2frhrcoadm26" => {
            &[("sub", Segment(2))]
        }
        "api.pulumi.com/oidc" => &[("aud", Whole), ("sub", After(&["org"]))],
        // At this issuer, the client that requests a token chooses the audience.
        "api.pulumi.com/oidc/v2" => &[("sub", After(&["org"]))],
        "oidc.modal.com" => &[("sub", Segment(2)), ("workspace_id", Whole)],
        "login.app.env0.com" => &[("sub", Whole), ("organizationid", Whole)],
        "oidc.vercel.com" => &[("aud", Whole), ("sub", After(&["owner"])), ("owner_id", Whole)],
        "cognito-identity.amazonaws.com" | "sandboxes.cloud" => &[("aud", Whole)],
        // Microsoft Sentinel keeps its token, and names the session after the customer's workspace.
        "sts.windows.net/33e01921-4d64-4f8c-a055-5bdaffd5e33d" => &[("sts:rolesessionname", Whole)],
        // A service account chooses `oaud`, but not `aud`, which is its own id.
        "accounts.google.com" => {
            &[("sub", Whole), ("aud", Whole), ("azp", Whole), ("hd", Whole), ("email", Domain)]
        }
        _ => return None,
    })
}

/// The index of the first wildcard or policy variable.
fn first_open(pattern: &str) -> Option<usize> {
    pattern.find(['*', '?']).into_iter().chain(pattern.find("${")).min()
}

impl Position {
    /// Whether all values that match `pattern` have the same customer. A wildcard also matches separators, so text after a wildcard proves nothing.
    fn is_fixed_in(self, pattern: &str) -> bool {
        let open = first_open(pattern);
        let mut fixed: Vec<_> =
            pattern[..open.unwrap_or(pattern.len())].split(SEPARATORS).collect();
        if open.is_some() {
            fixed.pop();
        }
        match self {
            Whole => open.is_none(),
            Segment(index) => open.is_none() || index < fixed.len(),
            After(labels) => fixed.windows(2).any(|pair| labels.contains(&pair[0])),
            Domain => pattern
                .rsplit_once('@')
                .is_some_and(|(_, domain)| first_open(domain).is_none() && !domain.contains('}')),
        }
    }
}

/// A shared provider.
pub(crate) struct SharedProvider<'a> {
    name: &'a str,
    keys: CustomerKeys,
}

impl<'a> SharedProvider<'a> {
    /// Returns `None` for a provider that is not in the table, and is therefore assumed to serve a single organization.
    pub fn named(name: &'a str) -> Option<Self> {
        Some(Self { name, keys: customer_keys(name)? })
    }

    /// Whether the conditions of the statement hold only for customers that they name.
    pub fn is_customer_named_by(&self, statement: &Statement) -> bool {
        statement.conditions.iter().any(|condition| self.names_customer(condition))
    }

    fn names_customer(&self, condition: &Condition) -> bool {
        let key = claims::claim_of(self.name, &condition.key).unwrap_or(&condition.key);
        let Some((_, position)) = self.keys.iter().find(|(name, _)| *name == key) else {
            return false;
        };
        condition.requires_match()
            && condition.values.iter().all(|value| position.is_fixed_in(value.source()))
    }

    /// Returns the error message for a statement that names no customer.
    pub fn mistake(&self) -> String {
        let keys: Vec<_> = self.keys.iter().map(|(key, _)| *key).collect();
        format!(
            "the statement admits every token of other customers of {}; add a condition that names yours, with no wildcard in or \
             before its name, on one of: {}",
            self.name,
            keys.join(", ")
        )
    }
}
