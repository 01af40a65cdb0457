//! `occ` and `fr`: loads of many clients, each with its own connections (`OzoneClientCreator`, `FollowerReader`).

use clap::Args;
use om_proto::{OmRequest, Type};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;

use crate::engine::{self, Load, Step};
use crate::options::{BaseOptions, BucketOptions, ServiceOptions};
use crate::{Context, FreonError, target};

/// Options of `occ`.
#[derive(Args, Debug)]
pub struct OccArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    service: ServiceOptions,
}

struct Creator {
    conf: Configuration,
    service: ServiceOptions,
}

/// Runs `occ`.
///
/// # Errors
/// See [`engine::run`].
pub fn create(context: &Context<'_>, args: OccArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    let load = Creator { conf: context.conf.clone(), service: args.service };
    engine::block_on(engine::run(context, plan, load))
}

impl Creator {
    /// A client connects on first use, so this sends the request with which a Java client begins.
    async fn connect(&self) -> Result<(), FreonError> {
        let context = Context { conf: &self.conf, interactive: false };
        let client = target::client(&context, &self.service)?;
        let request = OmRequest {
            cmd_type: Type::ServiceList.into(),
            service_list_request: Some(Default::default()),
            ..OmRequest::default()
        };
        Ok(client.om().submit(request).await.map(drop)?)
    }
}

impl Load for Creator {
    fn timers(&self) -> Vec<&'static str> {
        vec!["client-create"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        step.time(0, self.connect()).await
    }
}

/// Options of `fr`.
#[derive(Args, Debug)]
pub struct FrArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    bucket: BucketOptions,
    /// The key, which must exist
    #[arg(short = 'k', long, value_name = "keyName", default_value = "key1")]
    key: String,
}

struct FollowerReader {
    clients: Vec<OzoneClient>,
    args: FrArgs,
}

/// Runs `fr`.
///
/// # Errors
/// See [`engine::run`].
pub fn read(context: &Context<'_>, args: FrArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let clients = target::clients(context, &ServiceOptions::default(), plan.threads)?;
        engine::run(context, plan, FollowerReader { clients, args }).await
    })
}

impl FollowerReader {
    async fn look_up(&self, client: &OzoneClient) -> Result<(), ClientError> {
        let BucketOptions { volume, bucket } = &self.args.bucket;
        client.volume(volume).await?;
        client.bucket(volume, bucket).await?;
        client.key(volume, bucket, &self.args.key, false).await.map(drop)
    }
}

impl Load for FollowerReader {
    fn timers(&self) -> Vec<&'static str> {
        vec!["follower-read"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        step.time(0, self.look_up(&self.clients[step.worker as usize])).await
    }
}
