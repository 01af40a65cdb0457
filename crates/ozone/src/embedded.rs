//! The gateways inside an Ozone Manager and a datanode (`ozonide.hdfs.embedded`, `ozonide.s3.embedded`).

use anyhow::Context;
use datanode::Datanode;
use futures_util::future::{OptionFuture, join};
use hdds_types::OperationalState;
use hdfs_gateway::{HdfsGateway, Host, InDatanode, Registration};
use om::Om;
use ozone_config::{ConfigError, Configuration};
use s3_gateway::Gateway;
use tokio::runtime::{Builder, Handle, Runtime};

const S3: &str = "ozonide.s3.embedded";

/// The subcommands whose gateways run inside the daemon with the subcommand `name`.
pub fn names(conf: &Configuration, name: &str) -> Result<Vec<&'static str>, ConfigError> {
    let has_hdfs = ["om", "datanode"].contains(&name) && Host::is_embedding(conf)?;
    let has_s3 = name == "datanode" && conf.boolean(S3, false)?;
    Ok(has_hdfs.then_some("hdfs").into_iter().chain(has_s3.then_some("s3g")).collect())
}

/// The running gateways that the settings ask for.
#[derive(Default)]
pub struct Embedded {
    hdfs: Option<HdfsGateway>,
    s3: Option<Gateway>,
    own_runtime: Option<Runtime>,
}

impl Embedded {
    pub async fn in_om(conf: &Configuration, om: &Om) -> anyhow::Result<Self> {
        let mut this = Self::default();
        if Host::is_embedding(conf)? {
            let (service, node) = om.identity();
            let (service, node) = (service.to_owned(), node.to_owned());
            let (server, standby_reason) = (om.local(), om.standby_reason());
            let listens_on_all = om.rpc_address().ip().is_unspecified();
            let host = Host::OzoneManager { service, node, server, listens_on_all, standby_reason };
            this.start_hdfs(conf, host).await?;
        }
        Ok(this)
    }

    /// They get their own threads, so that computing checksums does not delay the datanode's Raft traffic.
    pub async fn in_datanode(conf: &Configuration, datanode: &Datanode) -> anyhow::Result<Self> {
        let mut this = Self::default();
        let names = names(conf, "datanode")?;
        if !names.is_empty() {
            let mut builder = Builder::new_multi_thread();
            this.own_runtime = Some(builder.thread_name("gateway").enable_all().build()?);
        }
        if names.contains(&"hdfs") {
            let (uuid, transport) = datanode.local();
            let node = datanode.node().clone();
            let registration = Box::new(move || {
                node.heartbeats.since_success()?;
                let identity = node.identity.lock();
                Some(Registration {
                    ip: identity.ip_address.clone(),
                    host_name: identity.host_name.clone(),
                    is_in_service: identity.state == OperationalState::InService,
                })
            });
            this.start_hdfs(conf, Host::Datanode(InDatanode { uuid, transport, registration }))
                .await?;
        }
        if names.contains(&"s3g") {
            conf.reject_unsupported_gateway_security()?;
            let gateway = this.runtime().spawn(crate::daemon::start_s3g(conf.clone())).await??;
            let (uuid, transport) = datanode.local();
            this.s3.insert(gateway).read_locally(uuid, transport);
        }
        Ok(this)
    }

    fn runtime(&self) -> Handle {
        self.own_runtime.as_ref().map_or_else(Handle::current, |it| it.handle().clone())
    }

    async fn start_hdfs(&mut self, conf: &Configuration, host: Host) -> anyhow::Result<()> {
        conf.reject_unsupported_gateway_security()?;
        let conf = conf.clone();
        let starting =
            self.runtime().spawn(async move { HdfsGateway::start_in(&conf, host).await });
        let gateway = starting.await?.context("failed to start the embedded HDFS gateway")?;
        tracing::info!(address = %gateway.address(), http = ?gateway.http_address(), "HDFS gateway is running");
        self.hdfs = Some(gateway);
        Ok(())
    }

    /// Call this before the daemon stops. Its threads end when this is dropped.
    pub async fn shutdown(&mut self) {
        let hdfs = OptionFuture::from(self.hdfs.take().map(HdfsGateway::shutdown));
        let s3 = OptionFuture::from(self.s3.take().map(Gateway::shutdown));
        let _ = self.runtime().spawn(join(hdfs, s3)).await;
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which async code must not.
        if let Some(runtime) = self.own_runtime.take() {
            runtime.shutdown_background();
        }
    }
}
