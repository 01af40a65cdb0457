//! Statements that are valid, but probably do not mean what their author expects.

use crate::statement::Statement;
use crate::{ARN, AccessRequest, Context, fits, foreign};

/// The actions on a bucket with which a caller can expose, delete or list its objects.
const POWERFUL: [&str; 3] = ["s3:PutBucketPolicy", "s3:PutLifecycleConfiguration", "s3:ListBucket"];

/// The warnings about one of the `statements` of a policy.
pub(super) fn of(statement: &Statement, statements: &[Statement]) -> Vec<String> {
    let mut warnings = Vec::new();
    let Statement { allows, actions, resources, .. } = statement;
    let mut names = actions.patterns.iter().map(|it| it.source());
    if *allows && !actions.all_but && names.any(|it| it.starts_with(foreign::ADMIN)) {
        warnings
            .push("MinIO's admin: actions grant nothing; allow iam: actions instead".to_owned());
    }
    let patterns = resources.patterns.iter().filter(|_| !resources.all_but);
    for objects in patterns.map(|it| it.source()) {
        // A policy from MinIO may rely on `BUCKET/*` covering the bucket itself, which it does only there.
        let bucket =
            objects.strip_suffix("/*").filter(|it| it.starts_with(ARN) && !it.contains('/'));
        let Some(bucket) = bucket else { continue };
        let is_missed = |action: &&str| {
            let is_covered = |other: &Statement| {
                other.allows == *allows && has_action(other, action) && covers(other, bucket)
            };
            has_action(statement, action) && !statements.iter().any(is_covered)
        };
        let wanted = if *allows { &POWERFUL[2..] } else { &POWERFUL[..] };
        let missed: Vec<_> = wanted.iter().copied().filter(is_missed).collect();
        if !missed.is_empty() {
            let verb = if *allows { "allow" } else { "deny" };
            warnings.push(format!(
                "{objects} covers only the objects, so it does not {verb} {}; add the resource {bucket}",
                missed.join(", ")
            ));
        }
    }
    warnings
}

fn has_action(statement: &Statement, action: &str) -> bool {
    let question = AccessRequest { action, resource: "", caller: None, context: &Context::new() };
    statement.actions.include(&action.to_ascii_lowercase(), &question)
}

/// Whether a statement's resources cover a bucket. `bucket` is an ARN as a policy has it, with its wildcards and variables.
fn covers(Statement { resources, .. }: &Statement, bucket: &str) -> bool {
    resources.patterns.iter().any(|it| fits(it.source(), bucket)) != resources.all_but
}
