//! Builds the event notifications for changes to objects. A message holds AWS's event records in
//! MinIO's envelope.
//!
//! Handlers record each change when it is committed, because requests and responses omit sizes and deleted keys.

use std::sync::{Arc, Mutex, PoisonError};

use chrono::{SecondsFormat, Utc};
use http::Extensions;
use ozone_client::OzoneClient;
use ozone_http::Remote;
use s3s::dto::NotificationConfiguration;
use serde_json::json;

use crate::api::configuration;
use crate::authn::caller::Caller;
use crate::http::context::RequestContext;
use crate::notify::configuration::{PROPERTY, asked};
use crate::notify::sequencer::{self, LogIndexes};
use crate::service::Service;

pub const PUT: &str = "s3:ObjectCreated:Put";
pub const POST: &str = "s3:ObjectCreated:Post";
pub const COPY: &str = "s3:ObjectCreated:Copy";
pub const COMPLETE_UPLOAD: &str = "s3:ObjectCreated:CompleteMultipartUpload";
pub const DELETE: &str = "s3:ObjectRemoved:Delete";
pub const DELETE_MARKER: &str = "s3:ObjectRemoved:DeleteMarkerCreated";
pub const PUT_TAGS: &str = "s3:ObjectTagging:Put";
pub const DELETE_TAGS: &str = "s3:ObjectTagging:Delete";
pub const PUT_ACL: &str = "s3:ObjectAcl:Put";
/// The supported event types. A configuration can select several with a trailing `*`.
pub const EVENTS: [&str; 9] =
    [PUT, POST, COPY, COMPLETE_UPLOAD, DELETE, DELETE_MARKER, PUT_TAGS, DELETE_TAGS, PUT_ACL];

/// A change to an object that can trigger an event notification.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Event {
    name: &'static str,
    key: String,
    /// The plaintext size of a new object in bytes.
    size: Option<u64>,
    etag: Option<String>,
    version: Option<String>,
    sequencer: String,
}

/// The request that caused an event: its caller, client address and request ID.
#[derive(Clone, Default)]
pub struct Origin {
    pub caller: Option<Caller>,
    pub remote: Option<Remote>,
    pub id: Arc<str>,
}

/// The changes of one request. Clones share them. The default records nothing, for a gateway without webhooks.
#[derive(Clone, Default)]
pub struct Events(Option<Arc<Mutex<Recorded>>>);

#[derive(Default)]
struct Recorded {
    events: Vec<Event>,
    indexes: LogIndexes,
}

impl Events {
    pub fn recording() -> Self {
        Self(Some(Arc::default()))
    }

    /// The events of the request with these extensions.
    pub fn of(extensions: &Extensions) -> &Self {
        &RequestContext::of(extensions).events
    }

    pub fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Records a new object.
    pub fn created(
        &self,
        name: &'static str,
        key: &str,
        size: Option<u64>,
        etag: &str,
        version: Option<&str>,
    ) {
        self.record(|| Event {
            size,
            etag: Some(etag.to_owned()),
            ..Event::new(name, key, version)
        });
    }

    /// Records a deletion, or a change of an object's properties.
    pub fn changed(&self, name: &'static str, key: &str, version: Option<&str>) {
        self.record(|| Event::new(name, key, version));
    }

    /// Returns a client that records the log index of each change, which gives the events their order.
    pub fn observe(&self, client: OzoneClient) -> OzoneClient {
        if !self.is_recording() {
            return client;
        }
        let events = self.clone();
        client.observing_log(Arc::new(move |request, index| {
            events.with(|it| it.indexes.record(request, index));
        }))
    }

    /// Notes that this request repeats the change that gave an object its `generation`, so that its event overtakes no later one.
    pub fn repeats(&self, generation: u64) {
        self.with(|it| it.indexes.backdate(generation));
    }

    fn record(&self, event: impl FnOnce() -> Event) {
        self.with(|recorded| {
            let event = event();
            let sequencer = sequencer::format(recorded.indexes.of(&event.key));
            recorded.events.push(Event { sequencer, ..event });
        });
    }

    pub fn take(&self) -> Vec<Event> {
        self.with(|it| std::mem::take(&mut it.events)).unwrap_or_default()
    }

    fn with<T>(&self, change: impl FnOnce(&mut Recorded) -> T) -> Option<T> {
        Some(change(&mut self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl Event {
    fn new(name: &'static str, key: &str, version: Option<&str>) -> Self {
        Self { name, key: key.to_owned(), version: version.map(str::to_owned), ..Self::default() }
    }
}

fn message(event: &Event, rule: &str, bucket: &str, owner: &str, origin: &Origin) -> String {
    let time = Utc::now();
    let key: String = form_urlencoded::byte_serialize(event.key.as_bytes()).collect();
    let caller = origin.caller.as_ref().map_or("anonymous", |caller| &*caller.id);
    let mut object = json!({
        "key": key,
        "sequencer": event.sequencer,
    });
    if let Some(size) = event.size {
        object["size"] = size.into();
    }
    if let Some(etag) = &event.etag {
        object["eTag"] = etag.as_str().into();
    }
    if let Some(version) = &event.version {
        object["versionId"] = version.as_str().into();
    }
    let record = json!({
        "eventVersion": "2.1",
        "eventSource": "aws:s3",
        "awsRegion": "us-east-1",
        "eventTime": time.to_rfc3339_opts(SecondsFormat::Millis, true),
        "eventName": event.name.trim_start_matches("s3:"),
        "userIdentity": { "principalId": caller },
        "requestParameters": {
            "sourceIPAddress": origin.remote.map(|remote| remote.0.to_string()),
        },
        "responseElements": { "x-amz-request-id": &*origin.id },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule,
            "bucket": {
                "name": bucket,
                "ownerIdentity": { "principalId": owner },
                "arn": format!("arn:aws:s3:::{bucket}"),
            },
            "object": object,
        },
    });
    let key = format!("{bucket}/{}", event.key);
    json!({ "EventName": event.name, "Key": key, "Records": [record] }).to_string()
}

impl Service {
    /// Queues a notification for each event and each matching rule of the bucket's notification
    /// configuration.
    pub(crate) async fn publish_events(&self, bucket: &str, events: Vec<Event>, origin: &Origin) {
        if events.is_empty() {
            return;
        }
        let found = match self.bucket_for_all(bucket).await {
            Ok(found) => found,
            Err(error) => {
                self.webhooks.lose(
                    events.len(),
                    format_args!("failed to look up the bucket {bucket}: {error}"),
                );
                return;
            }
        };
        let wanted: Option<NotificationConfiguration> =
            match configuration::read(&found.metadata, PROPERTY) {
                Ok(wanted) => wanted,
                Err(error) => {
                    self.webhooks.lose(
                        events.len(),
                        format_args!("failed to parse the rules of {bucket}: {error}"),
                    );
                    return;
                }
            };
        let Some(wanted) = wanted else { return };
        let owner = found.owner.as_deref().unwrap_or_default();
        for event in &events {
            for (target, rule) in asked(&wanted, event.name, &event.key) {
                self.webhooks.send(target, message(event, rule, bucket, owner, origin));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_what_consumers_of_aws_and_of_minio_look_for() {
        let events = Events::recording();
        events.created(PUT, "a b/ü", Some(7), "abc", Some("v1"));
        let text = message(&events.take()[0], "mine", "b", "alice", &Origin::default());
        let reported: serde_json::Value = serde_json::from_str(&text).unwrap();
        for (resource, value) in [
            ("/EventName", json!("s3:ObjectCreated:Put")),
            ("/Key", json!("b/a b/ü")),
            ("/Records/0/eventName", json!("ObjectCreated:Put")),
            ("/Records/0/s3/configurationId", json!("mine")),
            ("/Records/0/s3/bucket/name", json!("b")),
            ("/Records/0/s3/object/key", json!("a+b%2F%C3%BC")),
            ("/Records/0/s3/object/size", json!(7)),
            ("/Records/0/s3/object/eTag", json!("abc")),
            ("/Records/0/s3/object/versionId", json!("v1")),
        ] {
            assert_eq!(reported.pointer(resource), Some(&value), "{resource}: {text}");
        }
    }
}
