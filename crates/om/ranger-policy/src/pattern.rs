//! One value of a policy's resource, with its wildcards and the tokens `{USER}` and `{OWNER}`.

use std::borrow::Cow;

use crate::definition::{Matching, Notes};
use crate::truth::Truth;

/// Maps both cases of a letter to one, character by character, as Java's `equalsIgnoreCase` does.
pub(crate) fn fold(text: &str) -> Cow<'_, str> {
    fn single(mut mapped: impl ExactSizeIterator<Item = char>, original: char) -> char {
        if mapped.len() == 1 { mapped.next().unwrap_or(original) } else { original }
    }
    if text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(text);
    }
    let upper = text.chars().map(|letter| single(letter.to_uppercase(), letter));
    upper.map(|letter| single(letter.to_lowercase(), letter)).collect()
}

/// What the tokens stand for. Without an owner, `{OWNER}` stays as it is written.
#[derive(Clone, Copy)]
pub(crate) struct Tokens<'a> {
    pub user: &'a str,
    pub owner: Option<&'a str>,
}

#[derive(PartialEq, Debug)]
enum Piece {
    Text(String),
    AnyRun,
    AnyCharacter,
    User,
    Owner,
}

/// A value that does not match every name. Where case is ignored, it is compared with folded names.
#[derive(Debug)]
pub(crate) struct Pattern {
    /// `None` if the value cannot be evaluated.
    pieces: Option<Box<[Piece]>>,
    ignores_case: bool,
    /// The text before the first special character. Every matching name begins with it.
    pub prefix: Box<str>,
    /// The value has no special character, so it is its `prefix`.
    pub is_literal: bool,
    /// The meaning of the value depends on the request, because it has a token or an expression.
    pub is_dynamic: bool,
}

impl Pattern {
    pub fn new(value: &str, matching: &Matching, notes: &mut Notes) -> Self {
        let has_expression = value.split_once("${{").is_some_and(|(_, rest)| rest.contains("}}"));
        let unsupported = matching.unsupported.clone();
        let unsupported = unsupported.or(has_expression.then(|| format!("the expression {value}")));
        let is_special = |character| match character {
            '*' | '?' => matching.has_wildcards,
            '{' | '}' | '\\' => matching.has_tokens,
            other => other == '$',
        };
        let end = if matching.unsupported.is_some() { Some(0) } else { value.find(is_special) };
        let prefix = &value[..end.unwrap_or(value.len())];
        let has_token = value.contains('\\') || value.contains('{') && value.contains('}');
        let pattern = Self {
            pieces: unsupported.is_none().then(|| pieces(value, matching).into()),
            ignores_case: matching.ignores_case,
            prefix: if matching.ignores_case { fold(prefix).into() } else { prefix.into() },
            is_literal: end.is_none(),
            is_dynamic: has_expression || matching.has_tokens && has_token,
        };
        notes.extend(unsupported);
        pattern
    }

    pub fn matches(&self, name: &str, tokens: Tokens<'_>) -> Truth {
        if !name.starts_with(&*self.prefix) {
            return Truth::No;
        }
        self.pieces.as_ref().map_or(Truth::Unknown, |it| self.glob(it, name, tokens).into())
    }

    /// Whether it names only the end of the last part of a name.
    pub fn is_ending(&self) -> bool {
        matches!(self.pieces.as_deref(), Some([Piece::AnyRun, Piece::Text(end)]) if !end.contains('/'))
    }

    /// `Yes` if all names with this prefix match, and `No` if none does.
    pub fn matches_all_with(&self, prefix: &str, tokens: Tokens<'_>) -> Truth {
        let Some(pieces) = &self.pieces else {
            return overlap(&self.prefix, prefix).min(Truth::Unknown);
        };
        if pieces.last() == Some(&Piece::AnyRun) && self.glob(pieces, prefix, tokens) {
            return Truth::Yes;
        }
        let texts: Vec<_> = pieces.iter().map_while(|it| self.text(it, tokens)).collect();
        let may_match = match texts.len() == pieces.len() {
            true => texts.concat().starts_with(prefix).into(),
            false => overlap(&texts.concat(), prefix),
        };
        may_match.min(Truth::Unknown)
    }

    /// The text that a piece stands for; `None` for a wildcard. A user's name is text, whatever characters it has.
    fn text<'a>(&self, piece: &'a Piece, tokens: Tokens<'a>) -> Option<Cow<'a, str>> {
        let value = match piece {
            Piece::Text(text) => return Some(Cow::Borrowed(text)),
            Piece::AnyRun | Piece::AnyCharacter => return None,
            Piece::User => tokens.user,
            Piece::Owner => tokens.owner.unwrap_or("{OWNER}"),
        };
        Some(if self.ignores_case { fold(value) } else { Cow::Borrowed(value) })
    }

    /// Matches a name against the pieces. After a mismatch, only the last `*` takes one more character, so the time is at most the product of
    /// the two lengths.
    fn glob(&self, pieces: &[Piece], name: &str, tokens: Tokens<'_>) -> bool {
        let name = name.as_bytes();
        let (mut next, mut at, mut last_run) = (0, 0, None);
        loop {
            let taken = match pieces.get(next) {
                None if at == name.len() => return true,
                None => None,
                Some(Piece::AnyRun) if next + 1 == pieces.len() => return true,
                Some(Piece::AnyRun) => {
                    last_run = Some((next + 1, at));
                    Some(0)
                }
                Some(piece) => match self.text(piece, tokens) {
                    Some(text) => name[at..].starts_with(text.as_bytes()).then_some(text.len()),
                    None => name.get(at).copied().map(character_bytes),
                },
            };
            (next, at) = match (taken, &mut last_run) {
                (Some(bytes), _) => (next + 1, at + bytes),
                (None, Some((after, end))) if *end < name.len() => {
                    *end += character_bytes(name[*end]);
                    (*after, *end)
                }
                (None, _) => return false,
            };
        }
    }
}

/// Whether a name can begin with both texts.
fn overlap(one: &str, other: &str) -> Truth {
    (one.starts_with(other) || other.starts_with(one)).into()
}

/// The length in UTF-8 of the Java `char` that begins with this byte. Java counts a character of four bytes as two.
fn character_bytes(first: u8) -> usize {
    match first {
        0x00..=0x7f => 1,
        0xe0..=0xef => 3,
        _ => 2,
    }
}

fn pieces(value: &str, matching: &Matching) -> Vec<Piece> {
    let (mut pieces, mut rest) = (Vec::new(), value);
    while let Some(first) = rest.chars().next() {
        let single = &rest[..first.len_utf8()];
        let (piece, length) = match first {
            '*' if matching.has_wildcards => (Piece::AnyRun, 1),
            '?' if matching.has_wildcards => (Piece::AnyCharacter, 1),
            _ if !matching.has_tokens => (Piece::Text(single.to_owned()), single.len()),
            '{' if rest.starts_with("{USER}") => (Piece::User, "{USER}".len()),
            '{' if rest.starts_with("{OWNER}") => (Piece::Owner, "{OWNER}".len()),
            '\\' if rest[1..].starts_with(['\\', '{']) => (Piece::Text(rest[1..2].to_owned()), 2),
            _ => (Piece::Text(single.to_owned()), single.len()),
        };
        rest = &rest[length..];
        match (pieces.last_mut(), piece) {
            (Some(Piece::Text(text)), Piece::Text(more)) => text.push_str(&more),
            // In Ranger, a `*` that a `?` follows matches nothing but the empty text.
            (Some(last @ Piece::AnyRun), wildcard @ (Piece::AnyRun | Piece::AnyCharacter)) => {
                *last = wildcard
            }
            (_, piece) => pieces.push(piece),
        }
    }
    for piece in pieces.iter_mut().filter(|_| matching.ignores_case) {
        if let Piece::Text(text) = piece {
            *text = fold(text).into_owned();
        }
    }
    pieces
}
