//! What our SCM can say about its decisions. It travels as metrics do, so that no protocol has to change.

use hdds_client::scm::{ScmClient, ScmError};
use serde_json::Value;

/// Why a container is where it is, what happens next, and what stops it.
pub async fn container(client: &ScmClient, id: u64) -> Result<Vec<String>, ScmError> {
    lines(client, &format!("container,id={id}")).await
}

/// How far a datanode is that leaves, when it will be done, and what holds it up.
pub async fn datanode(client: &ScmClient, id: &str) -> Result<Vec<String>, ScmError> {
    lines(client, &format!("datanode,id={id}")).await
}

/// How many pipelines there are, and why.
pub async fn pipelines(client: &ScmClient) -> Result<Vec<String>, ScmError> {
    lines(client, "pipelines").await
}

async fn lines(client: &ScmClient, what: &str) -> Result<Vec<String>, ScmError> {
    let answer = client.metrics(&format!("Ozonide:explain={what}")).await?;
    let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
    let lines = answer.pointer("/beans/0/lines").and_then(Value::as_array);
    let Some(lines) = lines else {
        return Err(ScmError::Malformed("--explain is not supported by this SCM".to_owned()));
    };
    Ok(lines.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}
