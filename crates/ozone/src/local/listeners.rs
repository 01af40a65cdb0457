//! Where SCMs and Ozone Managers listen: one of each under the plain keys, several as a service.

use std::collections::BTreeMap;

use hdds_client::addresses::suffixed;

use super::plan::Plan;

/// Service id of several Ozone Managers, and of several SCMs.
pub const SERVICE: &str = "local";

/// Keys and values.
pub type Pairs = BTreeMap<String, String>;

/// Ports of an SCM: the key, and the name that the port is kept under.
const SCM_PORTS: [(&str, &str); 6] = [
    ("ozone.scm.client.port", "client"),
    ("ozone.scm.datanode.port", "datanode"),
    ("ozone.scm.block.client.port", "block"),
    ("ozone.scm.security.service.port", "security"),
    ("ozone.scm.ratis.port", "ratis"),
    ("ozone.scm.grpc.port", "grpc"),
];

/// The name of a port of the member with this number: the first one keeps its ports when others join it.
pub fn port_of(kind: &str, n: u16, name: &str) -> String {
    if n == 1 { format!("{kind}.{name}") } else { format!("{kind}{n}.{name}") }
}

/// The Ozone Managers.
///
/// # Errors
/// A port that was asked for is taken, or none is free.
pub fn of_oms(plan: &mut Plan) -> anyhow::Result<Pairs> {
    if plan.oms.now == 1 {
        return Ok(Pairs::from([
            ("ozone.om.address".to_owned(), plan.address("om.rpc")?),
            ("ozone.om.ratis.port".to_owned(), plan.port("om.ratis")?.to_string()),
            ("ozone.om.grpc.port".to_owned(), plan.port("om.grpc")?.to_string()),
            ("ozone.om.http-address".to_owned(), plan.preferred_address("om.http", 9874)?),
            ("ozone.om.https-address".to_owned(), plan.preferred_address("om.https", 9875)?),
        ]));
    }
    let mut pairs = members("om", plan.oms.now);
    for n in 1..=plan.oms.now {
        let node = format!("om{n}");
        let mut put = |key: &str, value| pairs.insert(suffixed(key, SERVICE, &node), value);
        put("ozone.om.address", plan.address(&port_of("om", n, "rpc"))?);
        put("ozone.om.ratis.port", plan.port(&port_of("om", n, "ratis"))?.to_string());
        put("ozone.om.http-address", plan.preferred_address(&port_of("om", n, "http"), 9874)?);
        put("ozone.om.https-address", plan.preferred_address(&port_of("om", n, "https"), 9875)?);
    }
    Ok(pairs)
}

/// The SCMs.
///
/// # Errors
/// See [`of_oms`].
pub fn of_scms(plan: &mut Plan) -> anyhow::Result<Pairs> {
    if plan.scms.now == 1 {
        return Ok(Pairs::from([
            ("ozone.scm.client.address".to_owned(), plan.address("scm.client")?),
            ("ozone.scm.datanode.address".to_owned(), plan.address("scm.datanode")?),
            ("ozone.scm.block.client.address".to_owned(), plan.address("scm.block")?),
            ("ozone.scm.names".to_owned(), plan.address("scm.datanode")?),
            ("ozone.scm.security.service.address".to_owned(), plan.address("scm.security")?),
            ("ozone.scm.ratis.port".to_owned(), plan.port("scm.ratis")?.to_string()),
            ("ozone.scm.grpc.port".to_owned(), plan.port("scm.grpc")?.to_string()),
            ("ozone.scm.http-address".to_owned(), plan.preferred_address("scm.http", 9876)?),
            ("ozone.scm.https-address".to_owned(), plan.preferred_address("scm.https", 9877)?),
        ]));
    }
    let mut pairs = members("scm", plan.scms.now);
    for n in 1..=plan.scms.now {
        let node = format!("scm{n}");
        let mut put = |key: &str, value| pairs.insert(suffixed(key, SERVICE, &node), value);
        put("ozone.scm.address", plan.host.to_string());
        for (key, name) in SCM_PORTS {
            put(key, plan.port(&port_of("scm", n, name))?.to_string());
        }
        put("ozone.scm.http-address", plan.preferred_address(&port_of("scm", n, "http"), 9876)?);
        put("ozone.scm.https-address", plan.preferred_address(&port_of("scm", n, "https"), 9877)?);
    }
    Ok(pairs)
}

fn members(kind: &str, count: u16) -> Pairs {
    let nodes: Vec<String> = (1..=count).map(|n| format!("{kind}{n}")).collect();
    Pairs::from([
        (format!("ozone.{kind}.service.ids"), SERVICE.to_owned()),
        (format!("ozone.{kind}.nodes.{SERVICE}"), nodes.join(",")),
    ])
}
