//! Builds the event notifications for changes to objects. A message holds AWS's event records in
//! MinIO's envelope.

use std::any::Any;
use std::sync::Arc;

use chrono::{SecondsFormat, Utc};
use ozone_http::Remote;
use s3s::dto::*;
use serde_json::json;

use crate::api::configuration;
use crate::authn::caller::Caller;
use crate::notify::configuration::{PROPERTY, asked};
use crate::resource::Resource;
use crate::service::Service;

/// A change to an object that can trigger an event notification.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Event {
    name: &'static str,
    key: String,
    etag: Option<String>,
    version: Option<String>,
}

/// The request that caused an event: its caller, client address and request ID.
#[derive(Clone, Default)]
pub struct Origin {
    pub caller: Option<Caller>,
    pub remote: Option<Remote>,
    pub id: Arc<str>,
    /// The length of the request body in bytes.
    pub length: Option<u64>,
}

fn etag(tag: Option<&ETag>) -> Option<String> {
    tag.map(|tag| tag.value().to_owned())
}

fn removed(key: String, is_marker: Option<bool>, version: Option<String>) -> Event {
    let name = match is_marker {
        Some(true) => "s3:ObjectRemoved:DeleteMarkerCreated",
        _ => "s3:ObjectRemoved:Delete",
    };
    Event { name, key, version, ..Event::default() }
}

/// Derives the events from the output of a successful operation. Operations that change no object
/// have none.
pub fn of(resources: &[Resource], output: &dyn Any) -> Vec<Event> {
    let key = resources.first().map(|resource| resource.key.clone()).unwrap_or_default();
    let one = |name, etag, version: &Option<String>| {
        vec![Event { name, key: key.clone(), etag, version: version.clone() }]
    };
    if let Some(put) = output.downcast_ref::<PutObjectOutput>() {
        return one("s3:ObjectCreated:Put", etag(put.e_tag.as_ref()), &put.version_id);
    }
    if let Some(copy) = output.downcast_ref::<CopyObjectOutput>() {
        let tag = copy.copy_object_result.as_ref().and_then(|result| result.e_tag.as_ref());
        return one("s3:ObjectCreated:Copy", etag(tag), &copy.version_id);
    }
    if let Some(done) = output.downcast_ref::<CompleteMultipartUploadOutput>() {
        let name = "s3:ObjectCreated:CompleteMultipartUpload";
        return one(name, etag(done.e_tag.as_ref()), &done.version_id);
    }
    if let Some(put) = output.downcast_ref::<PutObjectTaggingOutput>() {
        return one("s3:ObjectTagging:Put", None, &put.version_id);
    }
    if let Some(deleted) = output.downcast_ref::<DeleteObjectTaggingOutput>() {
        return one("s3:ObjectTagging:Delete", None, &deleted.version_id);
    }
    if output.is::<PutObjectAclOutput>() {
        return one("s3:ObjectAcl:Put", None, &None);
    }
    if let Some(deleted) = output.downcast_ref::<DeleteObjectOutput>() {
        return vec![removed(key, deleted.delete_marker, deleted.version_id.clone())];
    }
    if let Some(deleted) = output.downcast_ref::<DeleteObjectsOutput>() {
        let reported = deleted.deleted.as_deref().unwrap_or_default();
        let errors = deleted.errors.as_deref().unwrap_or_default();
        let has_failed = |key: &str| errors.iter().any(|error| error.key.as_deref() == Some(key));
        if reported.is_empty() {
            // In quiet mode the response lists only errors, so every other key was deleted.
            let gone = resources.iter().filter(|resource| !has_failed(&resource.key));
            return gone.map(|resource| removed(resource.key.clone(), None, None)).collect();
        }
        let gone = reported.iter().map(|one| {
            let version = one.version_id.clone().or_else(|| one.delete_marker_version_id.clone());
            let is_marker = one.delete_marker.filter(|_| one.version_id.is_none());
            removed(one.key.clone().unwrap_or_default(), is_marker, version)
        });
        return gone.collect();
    }
    Vec::new()
}

fn message(event: &Event, rule: &str, bucket: &str, owner: &str, origin: &Origin) -> String {
    let time = Utc::now();
    let key: String = form_urlencoded::byte_serialize(event.key.as_bytes()).collect();
    let caller = origin.caller.as_ref().map_or("anonymous", |caller| &*caller.id);
    let mut object = json!({
        "key": key,
        "sequencer": format!("{:016X}", time.timestamp_nanos_opt().unwrap_or_default()),
    });
    if event.name == "s3:ObjectCreated:Put" {
        object["size"] = origin.length.unwrap_or(0).into();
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
    pub(crate) async fn publish_events(
        &self,
        resources: &[Resource],
        events: Vec<Event>,
        origin: &Origin,
    ) {
        let Some(Resource { bucket, .. }) = resources.first().filter(|_| !events.is_empty()) else {
            return;
        };
        let found = match self.bucket_for_all(bucket).await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(%error, bucket, "dropped event notifications: failed to look up the bucket");
                return;
            }
        };
        let wanted: Option<NotificationConfiguration> = match configuration::read(
            &found.metadata,
            PROPERTY,
        ) {
            Ok(wanted) => wanted,
            Err(error) => {
                tracing::warn!(%error, bucket, "dropped event notifications: failed to parse the notification configuration");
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

    fn resources(keys: &[&str]) -> Vec<Resource> {
        let resource = |key: &&str| Resource { bucket: "b".into(), key: (*key).into() };
        keys.iter().map(resource).collect()
    }

    #[test]
    fn a_message_has_what_consumers_of_aws_and_of_minio_look_for() {
        let put = PutObjectOutput {
            e_tag: Some(ETag::Strong("abc".to_owned())),
            version_id: Some("v1".to_owned()),
            ..PutObjectOutput::default()
        };
        let events = of(&resources(&["a b/ü"]), &put);
        let origin = Origin { length: Some(7), ..Origin::default() };
        let text = message(&events[0], "mine", "b", "alice", &origin);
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

    #[test]
    fn each_object_of_a_batch_is_reported_but_those_that_stay() {
        let error = Error { key: Some("stays".to_owned()), ..Error::default() };
        let quiet = DeleteObjectsOutput { errors: Some(vec![error]), ..Default::default() };
        let events = of(&resources(&["goes", "stays"]), &quiet);
        assert_eq!(events, [removed("goes".to_owned(), None, None)]);
        let marked = DeletedObject {
            key: Some("k".to_owned()),
            delete_marker: Some(true),
            delete_marker_version_id: Some("v".to_owned()),
            ..DeletedObject::default()
        };
        let loud = DeleteObjectsOutput { deleted: Some(vec![marked]), ..Default::default() };
        let events = of(&resources(&["k"]), &loud);
        assert_eq!(events[0].name, "s3:ObjectRemoved:DeleteMarkerCreated");
        assert_eq!(events[0].version.as_deref(), Some("v"));
        assert!(of(&resources(&["k"]), &HeadObjectOutput::default()).is_empty());
    }
}
