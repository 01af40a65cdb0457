//! What happens around the handler of every S3 operation: authorization, metrics, the audit log and
//! event notifications.
//!
//! Nothing here is generic over the operation's input or output, so it is compiled once and not
//! for each of the 60 operations.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use ozone_daemon::audit::Entry;
use s3s::dto::CreateBucketInput;
use s3s::{S3Error, S3Request, S3Result};

use crate::audit;
use crate::http::context::RequestContext;
use crate::http::operation::Operation;
use crate::notify::events::{Events, Origin};
use crate::resource::Resource;
use crate::service::Service;

/// A request without its parsed input.
pub type RequestHead = S3Request<()>;

/// The input of any operation.
pub type Input = dyn Any + Send + Sync;

/// A request whose handler is running.
pub struct Invocation {
    operation: Operation,
    request_id: Arc<str>,
    started: Instant,
    audit_entry: Option<Entry>,
    /// The bucket, changes and origin for the request's event notifications; `None` if no webhook is
    /// configured.
    notification: Option<(String, Events, Origin)>,
}

/// Separates a request's input from the rest.
pub fn split<T>(request: S3Request<T>) -> (RequestHead, T) {
    let mut input = None;
    let head = request.map_input(|taken| input = Some(taken));
    (head, input.expect("map_input calls its function"))
}

/// Makes the handler record its changes.
fn watch(head: &mut RequestHead, resource: &Resource) -> (String, Events, Origin) {
    let context = RequestContext::of_mut(&mut head.extensions);
    context.events = Events::recording();
    let (caller, id) = (context.caller.clone(), Arc::clone(&context.id));
    (resource.bucket.clone(), context.events.clone(), Origin { caller, remote: context.remote, id })
}

impl Service {
    /// Authorizes a request for the buckets and keys in `resources`. A rejected request is counted and
    /// audited here.
    pub(crate) async fn before_handler(
        &self,
        operation: Operation,
        head: &mut RequestHead,
        input: &Input,
        resources: Vec<Resource>,
    ) -> S3Result<Invocation> {
        RequestContext::begin(head, operation)?;
        let invocation = Invocation {
            operation,
            request_id: RequestContext::id_of(&head.extensions),
            started: Instant::now(),
            audit_entry: self.audit_entry(operation, head, input, &resources),
            notification: resources
                .first()
                .filter(|_| !self.webhooks.is_empty())
                .map(|it| watch(head, it)),
        };
        let mut admitted = self.admit(operation, head, input, &resources).await;
        if admitted.is_ok() {
            admitted = self.check_object_name(operation, head, resources.first()).await;
        }
        match admitted {
            Ok(()) => Ok(invocation),
            Err(mut error) => {
                self.after_handler(invocation, Some(&mut error)).await;
                Err(error)
            }
        }
    }

    /// Records the metrics and audit entry of a finished request, and sends its event
    /// notifications. Sets the request ID on an error.
    pub(crate) async fn after_handler(&self, invocation: Invocation, error: Option<&mut S3Error>) {
        let Invocation { operation, request_id, started, audit_entry, notification } = invocation;
        self.metrics.ended(operation, started.elapsed(), error.is_some());
        if let Some((log, entry)) = self.audit.as_ref().zip(audit_entry) {
            log.note(audit::end(entry, error.as_deref()));
        }
        if let Some(error) = error {
            error.set_request_id(&*request_id);
        }
        // A batch can fail after some of its changes.
        if let Some((bucket, events, origin)) = notification {
            self.publish_events(&bucket, events.take(), &origin).await;
        }
    }

    /// Creates the audit entry of a request; `None` if the audit log is disabled.
    fn audit_entry(
        &self,
        operation: Operation,
        head: &RequestHead,
        input: &Input,
        resources: &[Resource],
    ) -> Option<Entry> {
        self.audit.as_ref()?;
        // `CreateBucket` has no resources to authorize, because its bucket does not exist yet. Take
        // the name from the input instead.
        let new = input.downcast_ref::<CreateBucketInput>();
        let named = new.map(|it| Resource { bucket: it.bucket.clone(), key: String::new() });
        let resources = if resources.is_empty() { named.as_slice() } else { resources };
        Some(RequestContext::of(&head.extensions).audit_entry(&audit::action(operation), resources))
    }
}
