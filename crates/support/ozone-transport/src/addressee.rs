//! The cluster or datanode that a request is meant for.
//!
//! All clusters use the same container and block ids, and an address may come to lead to another cluster. So a request names
//! its addressee in a header. Java Ozone and earlier releases neither send nor check it.

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::{Request, Status};

/// The identity of a server, as its callers expect it.
#[derive(Clone, Debug)]
pub struct Addressee {
    header: HeaderName,
    kind: &'static str,
    /// `None` for an id that no header can carry; nothing is checked then.
    id: Option<HeaderValue>,
}

impl Addressee {
    /// Any daemon of this cluster.
    pub fn cluster(id: &str) -> Self {
        let header = HeaderName::from_static("ozonide-cluster-id");
        Self { header, kind: "cluster", id: id.parse().ok() }
    }

    /// The datanode with this UUID.
    pub fn datanode(id: &str) -> Self {
        let header = HeaderName::from_static("ozonide-datanode-id");
        Self { header, kind: "datanode", id: id.parse().ok() }
    }

    /// Adds the intended cluster or datanode id to a request's headers.
    pub fn add_to(&self, headers: &mut HeaderMap) {
        if let Some(id) = &self.id {
            headers.insert(self.header.clone(), id.clone());
        }
    }

    /// Checks that a received request is meant for this server. A request without the header
    /// passes.
    ///
    /// # Errors
    /// The header names another cluster or datanode.
    pub fn check(&self, headers: &HeaderMap) -> Result<(), String> {
        match (headers.get(&self.header), &self.id) {
            (Some(named), Some(own)) if named != own => Err(format!(
                "{} id mismatch: the request is for {named:?}, but this address belongs to {own:?}",
                self.kind
            )),
            _ => Ok(()),
        }
    }

    /// Checks like [`Self::check`], but reports a mismatch as gRPC `UNAVAILABLE`, since the
    /// intended server was not reached.
    ///
    /// # Errors
    /// The header names another cluster or datanode.
    pub fn check_grpc(&self, headers: &HeaderMap) -> Result<(), Status> {
        self.check(headers).map_err(Status::unavailable)
    }
}

impl tonic::service::Interceptor for Addressee {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.check_grpc(request.metadata().as_ref()).map(|()| request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_names_another_addressee_is_rejected() {
        let (own, mut headers) = (Addressee::cluster("CID-a"), HeaderMap::new());
        own.check(&headers).unwrap();
        own.add_to(&mut headers);
        own.check(&headers).unwrap();
        Addressee::cluster("CID-b").add_to(&mut headers);
        let error = own.check(&headers).unwrap_err();
        assert!(error.contains("CID-a") && error.contains("CID-b"), "{error}");
    }
}
