//! The HDFS gateways inside an Ozone Manager and a datanode (`ozonide.hdfs.embedded`).

use anyhow::Context;
use datanode::Datanode;
use hdds_types::OperationalState;
use hdfs_gateway::{HdfsGateway, Host, InDatanode, Registration};
use om::Om;
use ozone_config::Configuration;
use tokio::runtime::{Builder, Handle, Runtime};

/// A running gateway, or none if the setting is off.
#[derive(Default)]
pub struct EmbeddedHdfs {
    gateway: Option<HdfsGateway>,
    own_runtime: Option<Runtime>,
}

impl EmbeddedHdfs {
    pub async fn in_om(conf: &Configuration, om: &Om) -> anyhow::Result<Self> {
        let mut this = Self::default();
        if Host::is_embedding(conf)? {
            let (service, node) = om.identity();
            let (service, node) = (service.to_owned(), node.to_owned());
            let (server, standby_reason) = (om.local(), om.standby_reason());
            let listens_on_all = om.rpc_address().ip().is_unspecified();
            let host = Host::OzoneManager { service, node, server, listens_on_all, standby_reason };
            this.start(conf, host).await?;
        }
        Ok(this)
    }

    /// It gets its own threads, so that computing checksums does not delay the datanode's Raft traffic.
    pub async fn in_datanode(conf: &Configuration, datanode: &Datanode) -> anyhow::Result<Self> {
        let mut this = Self::default();
        if Host::is_embedding(conf)? {
            this.own_runtime =
                Some(Builder::new_multi_thread().thread_name("hdfs").enable_all().build()?);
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
            this.start(conf, Host::Datanode(InDatanode { uuid, transport, registration })).await?;
        }
        Ok(this)
    }

    fn runtime(&self) -> Handle {
        self.own_runtime.as_ref().map_or_else(Handle::current, |it| it.handle().clone())
    }

    async fn start(&mut self, conf: &Configuration, host: Host) -> anyhow::Result<()> {
        conf.reject_unsupported_gateway_security()?;
        let conf = conf.clone();
        let starting =
            self.runtime().spawn(async move { HdfsGateway::start_in(&conf, host).await });
        let gateway = starting.await?.context("failed to start the embedded HDFS gateway")?;
        tracing::info!(address = %gateway.address(), http = ?gateway.http_address(), "HDFS gateway is running");
        self.gateway = Some(gateway);
        Ok(())
    }

    /// Call this before the daemon stops. Its threads end when this is dropped.
    pub async fn shutdown(&mut self) {
        if let Some(gateway) = self.gateway.take() {
            let _ = self.runtime().spawn(gateway.shutdown()).await;
        }
    }
}

impl Drop for EmbeddedHdfs {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which async code must not.
        if let Some(runtime) = self.own_runtime.take() {
            runtime.shutdown_background();
        }
    }
}
