//! A YAML document whose nodes know their lines. Every scalar is text, so a secret such as `007` or `no` stays as it is.

use std::collections::HashMap;

use serde_json::Value;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::{ManifestError, Place};

const DEPTH_MAX: usize = 32;
/// The limit on the nodes of a document, including those that aliases repeat.
const NODES_MAX: usize = 1_000_000;

#[derive(Clone)]
pub(super) enum Content {
    Null,
    Text(String),
    List(Vec<Node>),
    /// Each value has the place of its key.
    Map(Vec<(String, Node)>),
}

#[derive(Clone)]
pub(super) struct Node {
    pub place: Place,
    pub content: Content,
}

struct Reader<'a> {
    file: &'a str,
    text: &'a str,
    parser: Parser<std::str::Chars<'a>>,
    /// The content of each anchor, with the number of its nodes.
    anchors: HashMap<usize, (Content, usize)>,
    nodes: usize,
}

pub(super) fn parse(file: &str, text: &str) -> Result<Node, ManifestError> {
    let mut reader = Reader {
        file,
        text,
        parser: Parser::new_from_str(text),
        anchors: HashMap::new(),
        nodes: 0,
    };
    let mut root = None;
    loop {
        match reader.next()? {
            (Event::StreamEnd, place) => {
                return Ok(root.unwrap_or(Node { place, content: Content::Null }));
            }
            (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd, _) => {}
            (_, place) if root.is_some() => {
                return Err(place.mistake("the file must have only one document"));
            }
            first => root = Some(reader.node(first, 0)?),
        }
    }
}

/// Names a likely cause of a syntax error. The parser may notice it only in the next line.
fn hint(text: &str, line: usize) -> String {
    for (text, number) in text.lines().zip(1..=line).skip(line.saturating_sub(2)) {
        if let Some(space) = text.chars().find(|it| it.is_whitespace() && !it.is_ascii()) {
            return format!(
                "; replace U+{:04X} in line {number} by a plain space",
                u32::from(space)
            );
        }
        if text.trim_start().starts_with("//") {
            return format!("; begin the comment in line {number} with #");
        }
    }
    String::new()
}

impl Reader<'_> {
    fn next(&mut self) -> Result<(Event, Place), ManifestError> {
        let place = |line: usize| Place(format!("{}:{line}", self.file));
        match self.parser.next_token() {
            Ok((event, marker)) => Ok((event, place(marker.line()))),
            Err(error) => {
                let line = error.marker().line();
                Err(place(line).mistake(format!(
                    "invalid YAML: {}{}",
                    error.info(),
                    hint(self.text, line)
                )))
            }
        }
    }

    fn node(
        &mut self,
        (event, place): (Event, Place),
        depth: usize,
    ) -> Result<Node, ManifestError> {
        let before = self.nodes;
        self.nodes += 1;
        if depth > DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(place.mistake("the document is too deep or too large"));
        }
        let (content, anchor) = match event {
            Event::Alias(anchor) => {
                let (content, nodes) = self
                    .anchors
                    .get(&anchor)
                    .ok_or_else(|| place.mistake("an alias must not be inside its anchor"))?;
                self.nodes += nodes;
                (content.clone(), 0)
            }
            Event::Scalar(_, _, _, Some(_)) => {
                return Err(
                    place.mistake("tags are not supported; quote a text that begins with !")
                );
            }
            Event::Scalar(text, TScalarStyle::Plain, anchor, _)
                if matches!(&*text, "" | "~" | "null") =>
            {
                (Content::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Content::Text(text), anchor),
            Event::SequenceStart(anchor, _) => (Content::List(self.list(depth + 1)?), anchor),
            Event::MappingStart(anchor, _) => (Content::Map(self.map(depth + 1)?), anchor),
            _ => return Err(place.mistake("invalid YAML")),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, (content.clone(), self.nodes - before));
        }
        Ok(Node { place, content })
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Node>, ManifestError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(items),
                item => items.push(self.node(item, depth)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Vec<(String, Node)>, ManifestError> {
        let (mut entries, mut names) = (Vec::new(), std::collections::HashSet::new());
        loop {
            let (name, place) = match self.next()? {
                (Event::MappingEnd, _) => return Ok(entries),
                (Event::Scalar(name, ..), place) => (name, place),
                (_, place) => return Err(place.mistake("a name must be text")),
            };
            if name.starts_with(char::is_whitespace) {
                return Err(place.mistake(format!("indent with plain spaces, got {name:?}")));
            }
            if !names.insert(name.clone()) {
                return Err(place.mistake(format!("{name} appears twice")));
            }
            let value = self.next()?;
            entries.push((name, Node { place, ..self.node(value, depth)? }));
        }
    }
}

impl Node {
    pub fn text(&self) -> Result<&str, ManifestError> {
        match &self.content {
            Content::Text(text) => Ok(text),
            _ => Err(self.place.mistake("expected a text")),
        }
    }

    /// Parses the text, and gives a mistake its place.
    pub fn parsed<T>(
        &self,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, ManifestError> {
        parse(self.text()?).map_err(|error| self.place.mistake(error))
    }

    /// Returns the items of a list. A single value counts as a list with one item.
    pub fn items(&self) -> &[Self] {
        match &self.content {
            Content::Null => &[],
            Content::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub fn entries(&self) -> Result<&[(String, Self)], ManifestError> {
        match &self.content {
            Content::Null => Ok(&[]),
            Content::Map(entries) => Ok(entries),
            _ => Err(self.place.mistake("expected entries of the form `name: value`")),
        }
    }

    /// Returns the values of the fields with these names, and rejects any other field.
    pub fn fields<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Result<[Option<&Self>; N], ManifestError> {
        let entries = self.entries()?;
        if let Some((name, node)) = entries.iter().find(|(name, _)| !names.contains(&name.as_str()))
        {
            return Err(node.place.mistake(format!(
                "unknown field {name:?}; expected one of: {}",
                names.join(", ")
            )));
        }
        Ok(names
            .map(|wanted| entries.iter().find(|(name, _)| name == wanted).map(|(_, node)| node)))
    }

    pub fn to_json(&self) -> Value {
        match &self.content {
            Content::Null => Value::Null,
            Content::Text(text) => text.as_str().into(),
            Content::List(items) => items.iter().map(Self::to_json).collect(),
            Content::Map(entries) => {
                entries.iter().map(|(name, node)| (name.clone(), node.to_json())).collect()
            }
        }
    }

    pub fn get(&self, name: &str) -> Option<&Self> {
        self.entries().ok()?.iter().find(|(key, _)| key == name).map(|(_, node)| node)
    }

    /// Returns the place of the value or name below this node that an error message mentions, or else the place of this node.
    pub fn locate(&self, message: &str) -> &Place {
        let mut words = Vec::new();
        self.collect_words(&mut words);
        let message = message.to_lowercase();
        let is_inside = |letter: Option<char>| {
            letter.is_some_and(|it| it.is_alphanumeric() || "*/-".contains(it))
        };
        let position = |word: &str| {
            let mut found = message
                .match_indices(&word.to_lowercase())
                .map(|(at, it)| (at, at + it.len()))
                .collect::<Vec<_>>();
            found.retain(|(start, end)| {
                !is_inside(message[..*start].chars().next_back())
                    && !is_inside(message[*end..].chars().next())
            });
            found.first().filter(|_| !word.is_empty()).map(|(start, _)| *start)
        };
        // Values rank before names, because messages often begin with the name of an element, and then give the value that is wrong.
        let mentioned = words
            .into_iter()
            .filter_map(|(word, is_name, place)| Some(((is_name, position(word)?), place)));
        mentioned.min_by_key(|(rank, _)| *rank).map_or(&self.place, |(_, place)| place)
    }

    fn collect_words<'a>(&'a self, words: &mut Vec<(&'a str, bool, &'a Place)>) {
        match &self.content {
            Content::Null => {}
            Content::Text(text) => words.push((text, false, &self.place)),
            Content::List(items) => items.iter().for_each(|item| item.collect_words(words)),
            Content::Map(entries) => {
                for (name, node) in entries {
                    words.push((name, true, &node.place));
                    node.collect_words(words);
                }
            }
        }
    }
}

/// Turns numbers and Booleans into texts, as reading them from a file does.
pub(crate) fn as_texts(value: Value) -> Value {
    match value {
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        Value::Array(items) => items.into_iter().map(as_texts).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, it)| (name, as_texts(it))).collect()
        }
        other => other,
    }
}

/// Writes a mapping in block style.
pub(crate) fn write(root: &Value) -> String {
    let mut text = String::new();
    write_block(root, 0, &mut text);
    text
}

fn write_block(value: &Value, indent: usize, text: &mut String) {
    let margin = " ".repeat(indent);
    for (name, value) in value.as_object().into_iter().flatten() {
        *text += &format!("{margin}{}:", scalar(name));
        match one_line(value) {
            Some(line) => *text += &format!(" {line}\n"),
            None => {
                text.push('\n');
                write_block(value, indent + 2, text);
            }
        }
    }
    for item in value.as_array().into_iter().flatten() {
        let mut block = String::new();
        match one_line(item) {
            Some(line) => block = line + "\n",
            None => write_block(item, indent + 2, &mut block),
        }
        *text += &format!("{margin}- {}", block.trim_start());
    }
}

fn one_line(value: &Value) -> Option<String> {
    const LIST_BYTES_MAX: usize = 100;
    match value {
        Value::String(text) => Some(scalar(text)),
        Value::Object(fields) => fields.is_empty().then(|| "{}".to_owned()),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(one_line).collect::<Option<_>>()?;
            Some(format!("[{}]", items.join(", "))).filter(|line| line.len() <= LIST_BYTES_MAX)
        }
        other => Some(other.to_string()),
    }
}

fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_./@+=-".contains(it))
        && text != "null";
    if is_plain {
        return text.to_owned();
    }
    // JSON does not escape these characters, but YAML forbids them or treats them as line ends.
    let escaped = |letter: char| match letter {
        '\u{7f}'..='\u{a0}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(letter))
        }
        _ => letter.to_string(),
    };
    Value::from(text).to_string().chars().map(escaped).collect()
}
