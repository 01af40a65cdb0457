//! The event notification configuration of a bucket: which events are sent to which webhook. Only
//! webhooks that an administrator has configured can be destinations.

use ozone_config::Configuration;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::configuration::to_text;
use crate::notify::events::EVENTS;
use crate::notify::target::Target;
use crate::service::Service;

/// The bucket property that holds the notification configuration.
pub const PROPERTY: &str = s3_identities::manifest::Setting::Notifications.property();

fn covers(pattern: &str, event: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(beginning) => event.starts_with(beginning),
        None => pattern == event,
    }
}

fn s3_error(text: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, text)
}

/// The webhook that an ARN names: `arn:aws:sqs:us-east-1:any:NAME`, or `arn:minio:sqs::NAME:webhook`.
pub fn target_of(arn: &str) -> &str {
    let parts: Vec<&str> = arn.split(':').collect();
    match parts[..] {
        [.., name, "webhook"] => name,
        [.., name] => name,
        [] => arn,
    }
}

/// Returns the filter rules on the object key, as pairs of lowercase name (`prefix` or `suffix`)
/// and value.
fn rules(filter: Option<&NotificationConfigurationFilter>) -> Vec<(String, &str)> {
    let key = filter.and_then(|filter| filter.key.as_ref());
    let rules = key.and_then(|key| key.filter_rules.as_ref()).into_iter().flatten();
    let text = |rule: &FilterRuleName| rule.as_str().to_ascii_lowercase();
    rules
        .map(|rule| {
            (rule.name.as_ref().map(text).unwrap_or_default(), rule.value.as_deref().unwrap_or(""))
        })
        .collect()
}

/// Rejects a configuration whose notifications could never be delivered: an unknown destination,
/// event type or filter rule.
fn check(
    configuration: &NotificationConfiguration,
    is_known: impl Fn(&str) -> bool,
) -> S3Result<()> {
    let has_others = configuration.topic_configurations.as_ref().is_some_and(|all| !all.is_empty())
        || configuration.lambda_function_configurations.as_ref().is_some_and(|all| !all.is_empty())
        || configuration.event_bridge_configuration.is_some();
    if has_others {
        let text = "only webhook destinations are supported; specify them in a QueueConfiguration";
        return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
    }
    for rule in configuration.queue_configurations.iter().flatten() {
        let target = target_of(&rule.queue_arn);
        if !is_known(target) {
            return Err(s3_error(format!(
                "unknown webhook {target:?}; an administrator must add it to ozonide.s3.webhooks"
            )));
        }
        for event in &rule.events {
            if !EVENTS.iter().any(|known| covers(event.as_ref(), known)) {
                return Err(s3_error(format!(
                    "the event type {} is not supported",
                    event.as_ref()
                )));
            }
        }
        for (name, _) in rules(rule.filter.as_ref()) {
            if !["prefix", "suffix"].contains(&&*name) {
                return Err(s3_error(format!(
                    "the name of a FilterRule must be prefix or suffix, got {name:?}"
                )));
            }
        }
    }
    Ok(())
}

/// The text of the property, which is empty without a rule.
fn stored(configuration: &NotificationConfiguration) -> S3Result<String> {
    match &configuration.queue_configurations {
        Some(queues) if !queues.is_empty() => to_text(configuration),
        _ => Ok(String::new()),
    }
}

/// Validates the configuration of a manifest, and returns the text to store. A command that lacks the gateways' webhooks accepts any.
pub fn of_manifest(
    configuration: &NotificationConfiguration,
    conf: &Configuration,
) -> S3Result<String> {
    let known: Vec<_> = Target::read_all(conf).into_iter().flatten().map(|it| it.0).collect();
    check(configuration, |name| known.is_empty() || known.iter().any(|it| it == name))?;
    stored(configuration)
}

/// Returns the webhook name and rule id of each rule that matches `event` on the object `key`.
pub fn asked<'a>(
    configuration: &'a NotificationConfiguration,
    event: &'a str,
    key: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let queues = configuration.queue_configurations.iter().flatten();
    let wanted = queues.filter(move |rule| {
        rule.events.iter().any(|pattern| covers(pattern.as_ref(), event))
            && rules(rule.filter.as_ref()).iter().all(|(name, value)| match &**name {
                "prefix" => key.starts_with(value),
                _ => key.ends_with(value),
            })
    });
    wanted.map(|rule| (target_of(&rule.queue_arn), rule.id.as_deref().unwrap_or_default()))
}

impl Service {
    pub(crate) async fn put_bucket_notification_configuration(
        &self,
        request: S3Request<PutBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketNotificationConfigurationOutput>> {
        let input = &request.input;
        check(&input.notification_configuration, |name| self.webhooks.has(name))?;
        let text = stored(&input.notification_configuration)?;
        self.configure(&request, &input.bucket, PROPERTY, text).await?;
        Ok(S3Response::new(PutBucketNotificationConfigurationOutput::default()))
    }

    pub(crate) async fn get_bucket_notification_configuration(
        &self,
        request: S3Request<GetBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketNotificationConfigurationOutput>> {
        let bucket = &request.input.bucket;
        let found: Option<NotificationConfiguration> =
            self.configuration(&request, bucket, PROPERTY).await?;
        Ok(S3Response::new(GetBucketNotificationConfigurationOutput {
            queue_configurations: found.unwrap_or_default().queue_configurations,
            ..Default::default()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(arn: &str, events: &[&str], filter: &[(&str, &str)]) -> NotificationConfiguration {
        let filter_rules = filter.iter().map(|(name, value)| FilterRule {
            name: Some(FilterRuleName::from((*name).to_owned())),
            value: Some((*value).to_owned()),
        });
        let key = S3KeyFilter { filter_rules: Some(filter_rules.collect()) };
        let queue = QueueConfiguration {
            events: events.iter().map(|event| Event::from((*event).to_owned())).collect(),
            filter: Some(NotificationConfigurationFilter { key: Some(key) }),
            id: Some("mine".to_owned()),
            queue_arn: arn.to_owned(),
        };
        NotificationConfiguration {
            queue_configurations: Some(vec![queue]),
            ..NotificationConfiguration::default()
        }
    }

    #[test]
    fn an_event_is_sent_to_the_targets_that_subscribe_to_it() {
        let rule = rule(
            "arn:minio:sqs::audit:webhook",
            &["s3:ObjectCreated:*", "s3:ObjectRemoved:Delete"],
            &[("Prefix", "in/"), ("suffix", ".jpg")],
        );
        let reported = |event, key| asked(&rule, event, key).collect::<Vec<_>>();
        assert_eq!(reported("s3:ObjectCreated:Put", "in/a.jpg"), [("audit", "mine")]);
        assert_eq!(reported("s3:ObjectRemoved:Delete", "in/a.jpg"), [("audit", "mine")]);
        assert!(reported("s3:ObjectRemoved:DeleteMarkerCreated", "in/a.jpg").is_empty());
        assert!(reported("s3:ObjectCreated:Put", "out/a.jpg").is_empty());
        assert!(reported("s3:ObjectCreated:Put", "in/a.png").is_empty());
    }

    #[test]
    fn a_rule_that_would_never_fire_is_rejected() {
        let known = |name: &str| name == "audit";
        let arn = "arn:aws:sqs:us-east-1:1:audit";
        assert!(check(&rule(arn, &["s3:ObjectCreated:*"], &[("prefix", "a")]), known).is_ok());
        for (wrong, text) in [
            (
                rule("arn:aws:sqs:us-east-1:1:other", &["s3:ObjectCreated:*"], &[]),
                "ozonide.s3.webhooks",
            ),
            (rule(arn, &["s3:ObjectEaten:*"], &[]), "is not supported"),
            (rule(arn, &["s3:ObjectCreated:*"], &[("middle", "a")]), "prefix or suffix"),
        ] {
            let error = check(&wrong, known).unwrap_err();
            assert!(error.message().unwrap().contains(text), "{error:?}");
        }
    }
}
