//! Things to work on: named on the command line, or one a line on standard input.

use std::io::{self, Read};

use ozone_cli::failure::Failure;
use ozone_config::decode_text;

/// The items; a lone `-` stands for those on standard input.
///
/// # Errors
/// Standard input cannot be read, or is no text.
fn read(given: &[String], is_comment: fn(&str) -> bool) -> Result<Vec<String>, Failure> {
    if given != ["-"] {
        return Ok(given.to_vec());
    }
    let mut bytes = Vec::new();
    io::stdin().lock().read_to_end(&mut bytes)?;
    let text = decode_text(&bytes).map_err(|error| Failure::new(format!("stdin: {error}")))?;
    Ok(parse(&text, is_comment))
}

/// The lines of a text, each up to the first word that starts a comment.
fn parse(text: &str, is_comment: fn(&str) -> bool) -> Vec<String> {
    let items = text.split(['\n', '\r']).map(|line| {
        line.split_whitespace().take_while(|word| !is_comment(word)).collect::<Vec<_>>().join(" ")
    });
    items.filter(|item| !item.is_empty()).collect()
}

fn is_comment(word: &str) -> bool {
    word.starts_with('#')
}

/// Reports write the id of a container as `#12`.
fn is_comment_among_ids(word: &str) -> bool {
    word.strip_prefix('#').is_some_and(|rest| !rest.starts_with(|it: char| it.is_ascii_digit()))
}

/// Names or addresses of datanodes.
///
/// # Errors
/// As [`read`], or there is none.
pub fn hosts(given: &[String]) -> Result<Vec<String>, Failure> {
    let hosts = read(given, is_comment)?;
    if hosts.is_empty() {
        return Err(Failure::usage("No host was specified: standard input is empty"));
    }
    Ok(hosts)
}

/// Ids of containers.
///
/// # Errors
/// As [`read`], or one is no number above 0.
pub fn containers(given: &[String]) -> Result<Vec<u64>, Failure> {
    let (mut ids, mut wrong) = (Vec::new(), Vec::new());
    for item in read(given, is_comment_among_ids)? {
        match item.trim_start_matches('#').parse() {
            Ok(id) if id > 0 => ids.push(id),
            _ => wrong.push(item),
        }
    }
    if wrong.is_empty() {
        return Ok(ids);
    }
    let wrong = wrong.join(" ");
    Err(Failure::usage(format!(
        "Container IDs must be positive integers. Invalid container IDs: {wrong}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_blank_lines_are_skipped_with_any_line_end() {
        assert_eq!(
            parse("# rack 3\rdn1 # old\r\n\n  dn2:9859\n#4", is_comment),
            ["dn1", "dn2:9859"]
        );
        assert_eq!(parse("# lost\n#12 #old\n13\n", is_comment_among_ids), ["#12", "13"]);
    }
}
