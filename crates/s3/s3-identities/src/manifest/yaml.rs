//! A YAML document whose nodes know their lines. Every scalar is text, so a secret such as `007` or `no` stays as it is.

use std::collections::HashMap;

use serde_json::Value;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::{ManifestError, Place};

const DEPTH_MAX: usize = 32;
/// With those that aliases repeat.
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
    parser: Parser<std::str::Chars<'a>>,
    /// Each with the number of its nodes.
    anchors: HashMap<usize, (Content, usize)>,
    nodes: usize,
}

pub(super) fn parse(file: &str, text: &str) -> Result<Node, ManifestError> {
    let mut reader =
        Reader { file, parser: Parser::new_from_str(text), anchors: HashMap::new(), nodes: 0 };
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

impl Reader<'_> {
    fn next(&mut self) -> Result<(Event, Place), ManifestError> {
        let place = |line: usize| Place(format!("{}:{line}", self.file));
        match self.parser.next_token() {
            Ok((event, marker)) => Ok((event, place(marker.line()))),
            Err(error) => {
                Err(place(error.marker().line()).mistake(format!("invalid YAML: {}", error.info())))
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

    /// One value counts as a list of it.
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

    /// The values of these fields. Any other is a mistake.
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
}
