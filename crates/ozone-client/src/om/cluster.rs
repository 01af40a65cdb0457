//! Keeps a long-running client from failing over to the Ozone Manager of another cluster.

use std::net::SocketAddr;
use std::sync::OnceLock;

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ServerCheck};

use super::{OmClient, SUBMIT};

/// The RPC method that returns the cluster id as text. Java Ozone and earlier releases lack it.
const METHOD: &str = "getClusterId";

impl OmClient {
    /// Makes this client and its clones stay with the cluster of the first Ozone Manager that they reach. One of another
    /// cluster then counts as unreachable. This costs one request for each connection.
    pub fn stay_with_first_cluster(&self) {
        let first = OnceLock::<Bytes>::new();
        let verify = move |address: SocketAddr, response: Result<Bytes, CallError>| {
            let found = match response {
                Err(CallError::Remote { fatal: false, .. }) => return Ok(()),
                response => response?,
            };
            let expected = first.get_or_init(|| Bytes::copy_from_slice(&found));
            if found == expected {
                return Ok(());
            }
            let message = format!(
                "cluster id mismatch: this Ozone Manager belongs to the cluster {}, not to {}; check the OM addresses, or \
                 restart this process to use the other cluster",
                found.escape_ascii(),
                expected.escape_ascii()
            );
            Err(CallError::Connection { address, message })
        };
        self.inner.rpc.check_servers(ServerCheck {
            protocol: SUBMIT.protocol,
            method: METHOD,
            request: Bytes::new(),
            verify: Box::new(verify),
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hadoop_rpc::server::{CallContext, Protocol, RpcError, RpcServer, ServerSettings};

    use super::*;
    use crate::{OmAddress, OzoneClient};

    /// Responds to every method with its cluster id. Without one it lacks [`METHOD`].
    struct FakeOm(Option<&'static str>);

    #[async_trait::async_trait]
    impl Protocol for FakeOm {
        fn methods(&self) -> &'static [&'static str] {
            if self.0.is_some() { &["submitRequest", METHOD] } else { &["submitRequest"] }
        }

        async fn call(&self, _: CallContext, _: &str, _: Bytes) -> Result<Bytes, RpcError> {
            Ok(self.0.unwrap_or_default().into())
        }
    }

    #[tokio::test]
    async fn a_pinned_client_rejects_only_an_om_that_names_another_cluster() {
        let mut conf = ozone_config::Configuration::default();
        conf.set("ozone.om.address", "127.0.0.1:1");
        let client = OzoneClient::new(&conf, &OmAddress::default()).unwrap();
        client.om().stay_with_first_cluster();
        let rpc = &client.om().inner.rpc;
        let mut servers = Vec::new();
        for (cluster, is_used) in
            [(Some("a"), true), (None, true), (Some("b"), false), (Some("a"), true)]
        {
            let protocols = vec![(SUBMIT.protocol, Arc::new(FakeOm(cluster)) as Arc<dyn Protocol>)];
            let any = "127.0.0.1:0".parse().unwrap();
            let om = RpcServer::start(any, ServerSettings::default(), protocols).await.unwrap();
            let call =
                rpc.call(om.address(), SUBMIT.protocol, SUBMIT.name, rpc.next_call(), Bytes::new());
            assert_eq!(call.await.is_ok(), is_used, "{cluster:?}");
            servers.push(om);
        }
    }
}
