//! `ozone admin provider`: the OpenID Connect providers whose tokens the gateways accept.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use om_proto::identity::{self, Action, Provider, provider_name};
use ozone_cli::failure::Failure;
use ozone_cli::{Session, stderr_line};
use s3_identities::Identities;
use s3_identities::manifest::provider_changes;
use s3_policy::roles::{PROVIDER_ARN, provider_in};
use serde_json::json;

use super::{Service, document};

/// `ozone admin provider`.
#[derive(Args, Debug)]
pub struct ProviderArgs {
    #[command(flatten)]
    service: Service,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the providers with their audiences
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Register a provider or replace its settings, and print its ARN and what is removed
    Set(SetArgs),
    /// Remove a provider, and end the sessions of its tokens
    Remove {
        /// The provider's issuer URL or ARN
        issuer: String,
    },
}

#[derive(Args, Debug)]
struct SetArgs {
    /// The URL that the provider's tokens have in the claim `iss`
    issuer: String,
    /// A client id that is accepted as the audience of tokens; can be repeated
    #[arg(long = "audience", value_name = "ID", required = true)]
    audiences: Vec<String>,
    /// File with the provider's public keys as a JWK set, if the gateways cannot fetch them
    #[arg(long, value_name = "FILE")]
    jwks: Option<PathBuf>,
    /// File with the certificate of the provider's CA, in PEM
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Accept an issuer without TLS on another host; an attacker who can change its responses can forge its tokens
    #[arg(long)]
    allow_http: bool,
    /// The role to assume if a request names none
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// The claim whose values name further policies for the sessions of that role
    #[arg(long, value_name = "CLAIM")]
    policy_claim: Option<String>,
    /// Add the audiences to the registered ones, and keep the settings that are not given
    #[arg(long)]
    add: bool,
}

fn arn(provider: &Provider) -> String {
    format!("{PROVIDER_ARN}{}", provider_name(&provider.url))
}

async fn set(session: &Session, identities: Identities<'_>, args: SetArgs) -> Result<(), Failure> {
    identity::check_provider_url(&args.issuer, args.allow_http || args.add)
        .map_err(Failure::usage)?;
    let name = provider_name(&args.issuer);
    let stored =
        identities.providers().await?.into_iter().find(|it| provider_name(&it.url) == name);
    let mut kept = stored.clone().filter(|_| args.add).unwrap_or_default();
    kept.client_ids.retain(|id| !args.audiences.contains(id));
    let check_keys = |text: &str| {
        oidc::check_keys(text).map(|()| text.to_owned()).map_err(|error| format!("{error:#}"))
    };
    let check_ca = |text: &str| {
        oidc::Endpoint::new(&args.issuer, Some(text))
            .map(|_| text.to_owned())
            .map_err(|error| format!("{error:#}"))
    };
    let keys = args.jwks.map(|file| document::read(&file, check_keys)).transpose()?;
    let certificates = args.ca.map(|file| document::read(&file, check_ca)).transpose()?;
    let provider = Provider {
        url: args.issuer,
        client_ids: [kept.client_ids, args.audiences].concat(),
        keys: keys.or(kept.keys),
        certificates: certificates.or(kept.certificates),
        allows_http: args.allow_http || kept.allows_http,
        role: args.role.or(kept.role),
        policy_claim: args.policy_claim.or(kept.policy_claim),
        ..Provider::default()
    };
    if provider.policy_claim.is_some() && provider.role.is_none() {
        return Err(Failure::usage(
            "--policy-claim requires --role, whose trust policy decides who gets a session",
        ));
    }
    identities.put(Action::CreateProvider(provider.clone())).await?;
    if let Some(change) = stored.map(|stored| provider_changes(&stored, &provider)) {
        if change.narrows {
            stderr_line!(
                "Warning: settings were replaced, which --add would keep: {}",
                change.description
            );
        }
        change.widening.iter().for_each(|how| stderr_line!("Widens access: {how}"));
    }
    let discover = async {
        oidc::Endpoint::new(&provider.url, provider.certificates.as_deref())?.discover().await
    };
    if provider.keys.is_none()
        && let Err(error) = discover.await
    {
        stderr_line!(
            "Warning: the provider is registered, but its discovery failed from this host: {error:#}"
        );
    }
    session.print(&arn(&provider))
}

pub fn run(session: &Session, args: ProviderArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let identities = Identities(&client);
    match args.command {
        Command::List { json } => {
            let all = session.block_on(async { Ok(identities.providers().await?) })?;
            if !json {
                return all.iter().try_for_each(|provider| {
                    session.print(
                        format!("{}\t{}", provider.url, provider.client_ids.join(", ")).trim_end(),
                    )
                });
            }
            let view = |it: &Provider| json!({"issuer": it.url, "arn": arn(it), "audiences": it.client_ids, "hasJwks": it.keys.is_some(), "hasCa": it.certificates.is_some(), "role": it.role, "policyClaim": it.policy_claim});
            session.print_json(&all.iter().map(view).collect())
        }
        Command::Set(args) => session.block_on(set(session, identities, args)),
        Command::Remove { issuer } => {
            let name = provider_in(&issuer).unwrap_or_else(|| provider_name(&issuer)).to_owned();
            session.block_on(async { Ok(identities.change(Action::DeleteProvider(name)).await?) })
        }
    }
}
