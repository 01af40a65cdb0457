//! Serves `OzoneManagerService/submitRequest` on port 8981, for Java S3 gateways that use
//! `GrpcOmTransportFactory`. Requests, checks and responses are as over Hadoop RPC.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use anyhow::Context as _;
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use hadoop_rpc::sasl::Proof;
use hadoop_rpc::server::{CallContext, Protocol};
use om_proto::OmRequest;
use ozone_config::{ConfigError, Configuration};
use ozone_daemon::tasks;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Audience, Listener, connections, protect};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::{Request, Response, Status};

use crate::rpc::OzoneManagerProtocol;
use crate::users;

const PORT: u16 = 8981;
const PORT_KEY: &str = "ozone.om.grpc.port";
const ENABLED_KEY: &str = "ozone.om.s3.grpc.server_enabled";
const SUBMIT_PATH: &str = "/hadoop.ozone.OzoneManagerService/submitRequest";
/// The maximum number of concurrent calls on one connection.
const CALLS_PER_CONNECTION_MAX: u32 = 1_000;
/// The metadata header in which an S3 gateway passes its client's IP address.
const CLIENT_ADDRESS: &str = "client_ip_address";

/// The settings of the OM's gRPC port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GrpcSettings {
    /// `ozone.om.grpc.port`, 8981.
    pub port: u16,
    /// Whether the port is configured explicitly, in which case a bind failure is fatal.
    pub is_chosen: bool,
    /// Whether the site has turned the port on, or lets gateways use it. Otherwise a secure cluster accepts no S3 signature there.
    pub serves_gateways: bool,
    /// `ozone.om.grpc.maximum.response.length`, 128 MB: the largest message.
    pub message_bytes_max: usize,
}

impl GrpcSettings {
    /// Reads the gRPC settings, or returns `None` if `ozone.om.s3.grpc.server_enabled` is false.
    /// `own` maps a key to this node's variant.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(
        conf: &Configuration,
        own: impl Fn(&str) -> String,
    ) -> Result<Option<Self>, ConfigError> {
        if !conf.boolean(ENABLED_KEY, true)? {
            return Ok(None);
        }
        let key = own(PORT_KEY);
        Ok(Some(Self {
            port: conf.integer(&key, PORT)?,
            is_chosen: conf.is_set(&key),
            serves_gateways: conf.is_set(ENABLED_KEY)
                || conf.string("ozone.om.transport.class", "")?.ends_with("GrpcOmTransportFactory"),
            message_bytes_max: conf.integer("ozone.om.grpc.maximum.response.length", 128 << 20)?,
        }))
    }
}

/// The running gRPC server for S3 gateways.
pub(crate) struct GrpcServer {
    /// The bound address.
    pub address: SocketAddr,
    task: JoinHandle<()>,
}

impl GrpcServer {
    /// Listens on the host of the Hadoop RPC server. If the default port is taken, this rarely used
    /// transport is disabled. An explicitly configured port must be free.
    pub async fn start(
        settings: GrpcSettings,
        (rpc, audience): (SocketAddr, Audience),
        tls: Option<Arc<ServerConfig>>,
        protocol: OzoneManagerProtocol,
        stop: CancellationToken,
    ) -> anyhow::Result<Option<Self>> {
        let wanted = SocketAddr::new(rpc.ip(), settings.port);
        let listener = match TcpListener::bind(wanted).await {
            Ok(listener) => listener,
            Err(error) if !settings.is_chosen => {
                tracing::warn!(
                    address = %wanted, %error,
                    "S3 gateways with GrpcOmTransportFactory cannot connect; set {PORT_KEY} to a free port, or \
                     {ENABLED_KEY} to false"
                );
                return Ok(None);
            }
            Err(error) => {
                return Err(error).with_context(|| {
                    format!("{PORT_KEY}: failed to listen on {wanted}; set a free port, or {ENABLED_KEY} to false")
                });
            }
        };
        let address = listener.local_addr()?;
        let listener = Listener::new(listener, audience).context(PORT_KEY)?;
        let service = Submit {
            protocol: Arc::new(protocol),
            message_bytes_max: settings.message_bytes_max,
            calls: Arc::new(AtomicUsize::new(0)),
        };
        let served = ozone_transport::server()
            .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
            .tcp_nodelay(true)
            .add_service(service)
            .serve_with_incoming_shutdown(
                protect(Box::pin(connections(listener)), tls),
                stop.cancelled_owned(),
            );
        let task = tasks::spawn(async move {
            if let Err(error) = served.await {
                tracing::error!(%error, "the gRPC server for S3 gateways failed");
            }
        });
        Ok(Some(Self { address, task }))
    }

    /// Waits until calls in service have ended.
    pub async fn ended(self) {
        let _ = self.task.await;
    }
}

#[derive(Clone)]
struct Submit {
    protocol: Arc<OzoneManagerProtocol>,
    message_bytes_max: usize,
    /// Generates call ids. Clients do not retry calls on this transport.
    calls: Arc<AtomicUsize>,
}

impl NamedService for Submit {
    const NAME: &'static str = "hadoop.ozone.OzoneManagerService";
}

impl tower::Service<http::Request<Body>> for Submit {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != SUBMIT_PATH {
            return Box::pin(async { Ok(Status::unimplemented("no such method").into_http()) });
        }
        let (call, limit) = (SubmitService(self.clone()), self.message_bytes_max);
        Box::pin(async move {
            let grpc = Grpc::new(Raw).apply_max_message_size_config(Some(limit), Some(limit));
            let mut grpc = grpc;
            Ok(grpc.unary(call, request).await)
        })
    }
}

struct SubmitService(Submit);

impl UnaryService<Bytes> for SubmitService {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (protocol, calls) = (self.0.protocol.clone(), self.0.calls.clone());
        Box::pin(async move {
            let call = calls.fetch_add(1, Ordering::Relaxed);
            let context = context(&request, call);
            protocol
                .call(context, "submitRequest", request.into_inner())
                .await
                .map(Response::new)
                .map_err(|error| Status::internal(error.to_string()))
        })
    }
}

/// Derives the caller's claimed identity from the request, since gRPC has no authenticated session.
fn context(request: &Request<Bytes>, call: usize) -> CallContext {
    let body = OmRequest::decoded(request.get_ref()).unwrap_or_default();
    let named = body.s3_authentication.and_then(|s3| s3.access_id);
    let named = named.or_else(|| body.user_info.and_then(|info| info.user_name));
    let user = named.filter(|name| !name.is_empty()).unwrap_or_else(users::process_user);
    let user: Arc<str> = user.into();
    let peer = request.remote_addr().unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 0)));
    let said = request.metadata().get(CLIENT_ADDRESS).and_then(|text| text.to_str().ok());
    let client_address = said.and_then(|text| text.parse().ok());
    let address = client_address.unwrap_or_else(|| peer.ip().to_canonical());
    CallContext {
        token: None,
        key_issued_ms: None,
        client_address,
        principal: user.clone(),
        user,
        proof: Proof::Claimed,
        real_user: None,
        remote: SocketAddr::new(address, peer.port()),
        remote_ip: address.to_string().into(),
        client_id: *uuid::Uuid::new_v4().as_bytes(),
        call_id: i32::try_from(call & 0x7fff_ffff).unwrap_or(0),
        retry_count: 0,
        trace: 0,
        caller_context: None,
    }
}

/// A pass-through codec. The protocol handler decodes and encodes the messages itself.
#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, target: &mut EncodeBuf<'_>) -> Result<(), Status> {
        target.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }
}
