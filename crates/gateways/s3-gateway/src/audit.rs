//! Builds the audit log entry of each request, in the format of Java Ozone's gateway (`S3GAudit`).

use std::net::IpAddr;

use ozone_daemon::audit::Entry;
use s3s::S3Error;

use crate::http::operation::Operation;
use crate::resource::Resource;

/// Java Ozone's audit action names. Other operations are logged under their own name in upper case.
const ACTIONS: [(Operation, &str); 23] = [
    (Operation::ListBuckets, "LIST_S3_BUCKETS"),
    (Operation::ListObjects, "GET_BUCKET"),
    (Operation::ListObjectsV2, "GET_BUCKET"),
    (Operation::GetBucketAcl, "GET_ACL"),
    (Operation::PutBucketAcl, "PUT_ACL"),
    (Operation::ListMultipartUploads, "LIST_MULTIPART_UPLOAD"),
    (Operation::DeleteObjects, "MULTI_DELETE"),
    (Operation::UploadPart, "CREATE_MULTIPART_KEY"),
    (Operation::UploadPartCopy, "CREATE_MULTIPART_KEY_BY_COPY"),
    (Operation::PutObject, "CREATE_KEY"),
    (Operation::GetObject, "GET_KEY"),
    (Operation::HeadObject, "HEAD_KEY"),
    (Operation::DeleteObject, "DELETE_KEY"),
    (Operation::CreateMultipartUpload, "INIT_MULTIPART_UPLOAD"),
    (Operation::CreateBucket, "CREATE_BUCKET"),
    (Operation::HeadBucket, "HEAD_BUCKET"),
    (Operation::DeleteBucket, "DELETE_BUCKET"),
    (Operation::GetBucketLocation, "GET_BUCKET_LOCATION"),
    (Operation::CopyObject, "COPY_OBJECT"),
    (Operation::ListParts, "LIST_PARTS"),
    (Operation::CompleteMultipartUpload, "COMPLETE_MULTIPART_UPLOAD"),
    (Operation::AbortMultipartUpload, "ABORT_MULTIPART_UPLOAD"),
    (Operation::PutObjectAcl, "PUT_OBJECT_ACL"),
];
/// The maximum number of keys that one audit entry lists.
const KEYS_MAX: usize = 100;

/// The name of an operation in the audit log.
pub fn action(operation: Operation) -> String {
    let known = ACTIONS.iter().find(|(known, _)| *known == operation);
    known.map_or_else(|| operation.name().to_ascii_uppercase(), |(_, action)| (*action).to_owned())
}

/// Creates the audit entry of a request, without its outcome.
pub fn begin(
    action: &str,
    user: Option<&str>,
    remote: Option<IpAddr>,
    resources: &[Resource],
    id: &str,
) -> Entry {
    let mut parameters = serde_json::Map::new();
    if let Some(first) = resources.first().filter(|first| !first.bucket.is_empty()) {
        parameters.insert("bucket".to_owned(), format!("[{}]", first.bucket).into());
        let keys: Vec<&str> =
            resources.iter().map(|resource| &*resource.key).filter(|key| !key.is_empty()).collect();
        if !keys.is_empty() {
            let shown = keys[..keys.len().min(KEYS_MAX)].join(", ");
            parameters.insert("path".to_owned(), format!("[{shown}]").into());
        }
        if keys.len() > KEYS_MAX {
            parameters.insert("keys".to_owned(), keys.len().into());
        }
    }
    parameters.insert("x-amz-request-id".to_owned(), id.into());
    let parameters = serde_json::Value::from(parameters).to_string();
    Entry {
        user: user.unwrap_or_default().into(),
        ip: remote.map_or_else(|| "null".to_owned(), |remote| remote.to_string()),
        operation: action.to_ascii_uppercase(),
        // Strip the braces of the JSON object, because the audit log format adds its own.
        parameters: parameters[1..parameters.len() - 1].to_owned(),
        failure: None,
    }
}

/// Adds a parameter that Java Ozone's entries lack.
pub fn add(entry: &mut Entry, name: &str, value: &str) {
    entry.parameters += &format!(",\"{name}\":{}", serde_json::Value::from(value));
}

/// Completes an audit entry with the outcome of its request.
pub fn end(entry: Entry, failure: Option<&S3Error>) -> Entry {
    let text = |error: &S3Error| {
        format!("{} {}", error.code().as_str(), error.message().unwrap_or_default())
    };
    Entry { failure: failure.map(text), ..entry }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_reported_as_by_java() {
        let resources = ["k\"1", "k2"].map(|key| Resource { bucket: "b".into(), key: key.into() });
        let entry = begin(&action(Operation::GetObject), Some("alice"), None, &resources[..1], "7");
        assert_eq!(entry.operation, "GET_KEY");
        assert_eq!(entry.parameters, r#""bucket":"[b]","path":"[k\"1]","x-amz-request-id":"7""#);
        let many = begin("MULTI_DELETE", None, None, &resources, "8");
        assert!(many.parameters.contains(r#""path":"[k\"1, k2]""#), "{}", many.parameters);
        assert_eq!(action(Operation::PutBucketCors), "PUT_BUCKET_CORS");
    }
}
