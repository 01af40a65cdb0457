//! The gateways inside an Ozone Manager and a datanode (`ozonide.hdfs.embedded`, `ozonide.s3.embedded`).

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use datanode::Datanode;
use futures_util::future::{OptionFuture, join};
use hdds_client::Transport;
use hdds_types::OperationalState;
use hdfs_gateway::{HdfsGateway, Host, InDatanode, Registration};
use om::Om;
use ozone_config::{ConfigError, Configuration};
use ozone_daemon::stop::Drain;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const S3: &str = "ozonide.s3.embedded";
/// The default drain timeout of the embedded S3 gateway. It leaves the datanode half of the time that the process has to stop.
const S3_DRAIN_TIMEOUT: &str = "4s";
const S3_RETRY_INTERVAL: Duration = Duration::from_secs(30);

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
    /// The task of the S3 gateway, and the sender that stops it when dropped.
    s3: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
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

    /// Starts a datanode's gateways. They get their own threads, so that computing checksums does not delay the datanode's Raft traffic.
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
            let (mut conf, (stop, stopped)) = (conf.clone(), oneshot::channel());
            if Drain::read(&conf)?.timeout.is_none() {
                conf.set("ozonide.gateway.drain.timeout", S3_DRAIN_TIMEOUT);
            }
            this.s3 = Some((this.runtime().spawn(serve_s3(conf, datanode.local(), stopped)), stop));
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

    /// Stops the gateways. Call this before the daemon stops. The gateways' threads end when `self` is dropped.
    pub async fn shutdown(&mut self) {
        let hdfs = OptionFuture::from(self.hdfs.take().map(HdfsGateway::shutdown));
        // Dropping the sender stops the task.
        let s3 = OptionFuture::from(self.s3.take().map(|(task, _)| task));
        let _ = self.runtime().spawn(join(hdfs, s3)).await;
    }
}

/// Runs the S3 gateway until `stopped` resolves. The datanode serves while the gateway waits for the Ozone Managers, and also if the gateway fails to start.
async fn serve_s3(
    conf: Configuration,
    (uuid, transport): (String, Arc<dyn Transport>),
    mut stopped: oneshot::Receiver<()>,
) {
    let starting = async {
        loop {
            match crate::daemon::start_s3g(conf.clone()).await {
                Ok(gateway) => return gateway,
                Err(error) => {
                    tracing::error!("{error:#}; the datanode runs without S3, and will retry")
                }
            }
            tokio::time::sleep(S3_RETRY_INTERVAL).await;
        }
    };
    let gateway = tokio::select! {
        gateway = starting => gateway,
        _ = &mut stopped => return,
    };
    gateway.read_locally(uuid, transport);
    let _ = stopped.await;
    gateway.shutdown().await;
}

impl Drop for Embedded {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in async code.
        if let Some(runtime) = self.own_runtime.take() {
            runtime.shutdown_background();
        }
    }
}
