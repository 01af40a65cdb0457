//! The web pages and metrics of a gateway.

use std::sync::Arc;

use ozone_client::OzoneClient;
use ozone_config::Configuration;
use ozone_http::{Bean, Daemon};

/// The gateway is ready while an Ozone Manager leader responds.
pub fn daemon(
    conf: &Configuration,
    (service, title): (&'static str, &'static str),
    client: OzoneClient,
    is_active: impl Fn() -> bool + Send + Sync + 'static,
) -> Daemon {
    let bean = Bean {
        name: format!("Hadoop:service={service},name={service}Info,component=ServerRuntime"),
        modeler: service,
        attributes: [("Version".to_owned(), ozone_http::version().into())].into_iter().collect(),
    };
    // Scripts and load balancers find the active NameNode by this.
    let status = move || Bean {
        name: "Hadoop:service=NameNode,name=NameNodeStatus".to_owned(),
        modeler: service,
        attributes: [
            ("State", if is_active() { "active" } else { "standby" }),
            ("NNRole", "NameNode"),
        ]
        .map(|(name, value)| (name.to_owned(), value.into()))
        .into_iter()
        .collect(),
    };
    let check = move || {
        let client = client.clone();
        async move { client.om().check_leader().await }
    };
    Daemon {
        title,
        conf: Arc::new(conf.clone()),
        registry: ozone_http::registry(service, &ozone_daemon::host_name()),
        beans: Arc::new(move || vec![bean.clone(), status()]),
        readiness: ozone_http::health::shared_probe(check),
    }
}
