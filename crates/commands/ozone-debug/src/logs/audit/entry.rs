//! One entry of an audit log.
//!
//! ```text
//! TIME | LEVEL | LOGGER | user=U | ip=I | op=OP {PARAMETERS} | ret=RESULT [| perf={…}] | EXCEPTION
//! ```
//! Key names can contain the separator. Java Ozone 2.2.0 writes the parameters as JSON, older releases write them
//! as `name=value` without escapes, and Ozonide writes `\|` for `|`.

use serde_json::{Deserializer, Value};

/// A row of the table `audit`.
pub(super) struct Entry<'a> {
    pub datetime: &'a str,
    pub level: &'a str,
    pub logger: &'a str,
    pub user: &'a str,
    pub ip: &'a str,
    pub op: &'a str,
    pub params: String,
    pub result: &'a str,
    pub exception: Option<String>,
}

impl<'a> Entry<'a> {
    pub fn parse(record: &'a str) -> Option<Self> {
        let (head, rest) = split_at_field(record, "user=")?;
        let [datetime, level, logger] = head.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let (user, rest) = split_at_field(rest, "ip=")?;
        let (ip, rest) = split_at_field(rest, "op=")?;
        let (op, rest) = rest.split_once(' ')?;
        let (json, rest) = rest.split_at_checked(json_length(rest))?;
        let (plain, rest) = split_at_field(rest, "ret=")?;
        // After a crash, the next entry continues a truncated line.
        if [user, ip, plain].iter().any(|text| split_at_field(text, "user=").is_some()) {
            return None;
        }
        let unescape =
            |text: &str| if json.is_empty() { text.replace("\\|", "|") } else { text.to_owned() };
        let (result, rest) = rest.split_once('|').unwrap_or((rest, ""));
        let (params, result) = (json.to_owned() + &unescape(plain), result.trim());
        let exception = exception(rest).map(unescape);
        matches!(result, "SUCCESS" | "FAILURE").then_some(Self {
            datetime,
            level,
            logger,
            user,
            ip,
            op,
            params,
            result,
            exception,
        })
    }
}

/// The exception in the text after the result. Without one, the column is NULL or empty as Java's tool has it.
fn exception(text: &str) -> Option<&str> {
    if text.trim_start().starts_with("perf=") {
        return Some(text.split_once('|')?.1.trim()).filter(|text| !text.is_empty());
    }
    // Only an exception has further lines.
    let is_blank = text.lines().next()?.trim().is_empty();
    Some(if is_blank { "" } else { text.trim() })
}

/// The text before the first unescaped `| name`, and the text after it.
fn split_at_field<'a>(text: &'a str, name: &str) -> Option<(&'a str, &'a str)> {
    text.match_indices('|').find_map(|(at, _)| {
        let (before, after) = (&text[..at], text[at + 1..].trim_start().strip_prefix(name)?);
        (!before.ends_with('\\')).then_some((before.trim(), after))
    })
}

/// The length of the JSON value that the text starts with, or 0.
fn json_length(text: &str) -> usize {
    let mut values = Deserializer::from_str(text).into_iter::<Value>();
    if matches!(values.next(), Some(Ok(_))) { values.byte_offset() } else { 0 }
}
