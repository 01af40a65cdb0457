//! Parses the directive lists (`name=value,name="value"`) of DIGEST-MD5 messages.

use crate::AuthError;

/// Maximum message size in bytes, ample for a token identifier with long names.
const BYTES_MAX: usize = 16 << 10;

pub(super) struct Directives(Vec<(String, String)>);

impl Directives {
    pub(super) fn parse(message: &[u8]) -> Result<Self, AuthError> {
        let bad = || AuthError::new("DIGEST-MD5: malformed list of directives");
        if message.len() > BYTES_MAX {
            return Err(bad());
        }
        let text = std::str::from_utf8(message).map_err(|_| bad())?;
        let mut found = Vec::new();
        let mut rest = text.trim_matches([' ', ',', '\t', '\r', '\n']);
        while !rest.is_empty() {
            let (name, after) = rest.split_once('=').ok_or_else(bad)?;
            let (value, after) = match after.trim_start().strip_prefix('"') {
                Some(quoted) => unquote(quoted).ok_or_else(bad)?,
                None => {
                    let end = after.find(',').unwrap_or(after.len());
                    (after[..end].trim().to_owned(), &after[end..])
                }
            };
            found.push((name.trim().to_ascii_lowercase(), value));
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start_matches([' ', ',', '\t', '\r', '\n']),
                None if after.is_empty() => "",
                None => return Err(bad()),
            };
        }
        Ok(Self(found))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn need(&self, name: &str) -> Result<&str, AuthError> {
        self.get(name).ok_or_else(|| AuthError::new(format!("DIGEST-MD5: {name} is missing")))
    }
}

/// Returns the unescaped text up to the closing quote, and the text after the quote.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((value, &text[at + 1..])),
            '\\' => value.push(chars.next()?.1),
            other => value.push(other),
        }
    }
    None
}
