//! One site file, with what it includes, into properties: the rules of Hadoop's `Configuration.Parser`.
//!
//! ```text
//!  bytes ─► encoding ─► XML (comments, CDATA, entities) ─► elements in order ─► Property …
//!                                                               └─ <include href> ─► another file
//! ```
//! Only `property`, `name`, `value`, `final`, `include` and `fallback` mean something, wherever they
//! stand and whatever their namespace; all else is passed over, its text included.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node, ParsingOptions};

use crate::ConfigError;
use crate::encoding::decode;
use crate::entities::Entities;

/// How deep `<include href="…"/>` may nest.
const INCLUDE_DEPTH_MAX: usize = 20;
/// How many files one site file may draw in.
const INCLUDES_MAX: usize = 1000;

/// A `<property>` as written.
#[derive(Debug)]
pub struct Property {
    /// Its name; an old one stays.
    pub key: String,
    /// `None` for an empty element: Hadoop passes it over, and an earlier value stays.
    pub value: Option<String>,
    /// Whether later files cannot change it.
    pub is_final: bool,
    /// Where it stands.
    pub path: Arc<Path>,
    /// Line of `<property>`, from 1; `None` for an environment variable.
    pub line: Option<usize>,
}

/// Reads a file and what it includes. `directory` is the one of the site files: Java finds names there
/// first.
pub fn read(path: &Path, directory: Option<&Path>) -> Result<Vec<Property>, ConfigError> {
    let mut reader = Reader { directory, top: path, includes: 0, found: Vec::new() };
    reader.file(path, 0)?;
    Ok(reader.found)
}

struct Reader<'a> {
    directory: Option<&'a Path>,
    top: &'a Path,
    includes: usize,
    found: Vec<Property>,
}

/// What has been read of the elements around the current place.
struct State {
    path: Arc<Path>,
    depth: usize,
    key: Option<String>,
    value: Option<String>,
    is_final: bool,
    line: usize,
    /// Text since the last `<name>`, `<value>` or `<final>` began.
    text: String,
    /// The file of the current `<include>` is not there: what its `<fallback>` holds counts.
    missing: Option<ConfigError>,
    in_fallback: bool,
}

impl Reader<'_> {
    fn file(&mut self, path: &Path, depth: usize) -> Result<(), ConfigError> {
        let wrong = |message: String| ConfigError::Xml { path: path.to_owned(), message };
        let text = text_of(path)?;
        let beside = path.parent().unwrap_or(Path::new("."));
        let entities = Entities::declared(&text, |file| {
            let file = local(file).ok_or_else(|| format!("{file} is not a local file"))?;
            text_of(&beside.join(file)).map_err(|error| error.to_string())
        })
        .map_err(wrong)?;
        let resolve = |_: Option<&str>, file: &str| Ok(entities.file(file));
        let options = ParsingOptions {
            allow_dtd: true,
            entity_resolver: Some(&resolve),
            ..ParsingOptions::default()
        };
        let document = Document::parse_with_options(&text, options)
            .map_err(|error| wrong(format!("the XML is not well-formed: {error}")))?;
        let mut state = State {
            path: path.into(),
            depth,
            key: None,
            value: None,
            is_final: false,
            line: 1,
            text: String::new(),
            missing: None,
            in_fallback: false,
        };
        self.walk(&document, &mut Lines::new(&text), &mut state)
    }

    /// Every element in order, its begin and its end. A loop: files may nest as deep as they like.
    fn walk(
        &mut self,
        document: &Document<'_>,
        lines: &mut Lines<'_>,
        state: &mut State,
    ) -> Result<(), ConfigError> {
        let mut node = document.root_element();
        loop {
            if node.is_element() {
                self.begin(node, lines, state)?;
            } else if node.is_text() {
                state.text.push_str(node.text().unwrap_or_default());
            }
            if let Some(child) = node.first_child() {
                node = child;
                continue;
            }
            loop {
                if node.is_element() {
                    self.end(node, state)?;
                }
                if let Some(next) = node.next_sibling().filter(|_| node != document.root_element())
                {
                    node = next;
                    break;
                }
                match node.parent().filter(Node::is_element) {
                    Some(parent) => node = parent,
                    None => return Ok(()),
                }
            }
        }
    }

    fn begin(
        &mut self,
        node: Node<'_, '_>,
        lines: &mut Lines<'_>,
        state: &mut State,
    ) -> Result<(), ConfigError> {
        let attribute = |name: &str| {
            let found = node.attributes().rfind(|attribute| attribute.name() == name);
            found.map(|attribute| attribute.value().to_owned())
        };
        match node.tag_name().name() {
            "property" => {
                state.line = lines.at(node.range().start);
                state.key = attribute("name");
                state.value = attribute("value");
                state.is_final = attribute("final").is_some_and(|text| text == "true");
            }
            "name" | "value" | "final" | "source" | "tag" => state.text.clear(),
            "include" => {
                if let Some(href) = attribute("href") {
                    let missing = self.include(&href, lines.at(node.range().start), state)?;
                    state.missing = missing.or(state.missing.take());
                }
            }
            "fallback" => state.in_fallback = true,
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, node: Node<'_, '_>, state: &mut State) -> Result<(), ConfigError> {
        match node.tag_name().name() {
            "name" if !state.text.is_empty() => state.key = Some(state.text.trim().to_owned()),
            // An empty element is no value.
            "value" if !state.text.is_empty() => state.value = Some(state.text.clone()),
            "final" => state.is_final = state.text == "true",
            "include" => {
                let missing = state.missing.take();
                if !std::mem::take(&mut state.in_fallback)
                    && let Some(error) = missing
                {
                    return Err(error);
                }
            }
            "property" => {
                let passed_over = state.in_fallback && state.missing.is_none();
                if let Some(key) = state.key.clone().filter(|_| !passed_over) {
                    self.found.push(Property {
                        key,
                        value: state.value.clone(),
                        is_final: state.is_final,
                        path: Arc::clone(&state.path),
                        line: Some(state.line),
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Reads the file of an `<include>`; gives the error back when there is none, for a `<fallback>`
    /// may follow.
    fn include(
        &mut self,
        href: &str,
        line: usize,
        state: &State,
    ) -> Result<Option<ConfigError>, ConfigError> {
        let wrong = |message: String| ConfigError::Xml {
            path: state.path.to_path_buf(),
            message: format!("line {line}: {message}"),
        };
        self.includes += 1;
        if state.depth == INCLUDE_DEPTH_MAX || self.includes > INCLUDES_MAX {
            return Err(wrong(format!(
                "includes nest more than {INCLUDE_DEPTH_MAX} deep or are more than {INCLUDES_MAX} \
                 at {href}; does a file include itself?"
            )));
        }
        let target = local(href).ok_or_else(|| {
            wrong(format!(
                "includes {href}, which is not a local file; copy it to the configuration directory"
            ))
        })?;
        // Java looks beside the site files first, then beside the file that was named at first; the
        // last place is where others look.
        let places = [self.directory, self.top.parent(), state.path.parent()];
        let mut places = places.into_iter().flatten().map(|place| place.join(&target));
        match places.find(|path| path.exists()) {
            Some(path) => self.file(&path, state.depth + 1).map(|()| None),
            None => Ok(Some(wrong(format!(
                "includes {href}, which does not exist; correct it, or put a <fallback/> into the \
                 <include> if it may be missing"
            )))),
        }
    }
}

/// A path or `file:` address as a path; `None` for addresses of other kinds.
fn local(href: &str) -> Option<PathBuf> {
    let Some(address) = href.strip_prefix("file:") else {
        let scheme = href.split_once("://").map(|(scheme, _)| scheme);
        let is_address = scheme.is_some_and(|scheme| scheme.chars().all(char::is_alphanumeric));
        return (!is_address).then(|| PathBuf::from(href));
    };
    let path = address.strip_prefix("//localhost/").map(|path| format!("/{path}"));
    let path = path.as_deref().or_else(|| address.strip_prefix("//")).unwrap_or(address);
    Some(PathBuf::from(percent_decode_str(path).decode_utf8_lossy().into_owned()))
}

fn text_of(path: &Path) -> Result<String, ConfigError> {
    let bytes =
        fs::read(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    decode(&bytes).map_err(|message| ConfigError::Xml { path: path.to_owned(), message })
}

/// Lines of places that come one after the other: the text is gone through once, however many are
/// asked for.
struct Lines<'a> {
    text: &'a [u8],
    at: usize,
    line: usize,
    /// Bytes looked at.
    steps: usize,
}

impl<'a> Lines<'a> {
    fn new(text: &'a str) -> Self {
        Self { text: text.as_bytes(), at: 0, line: 1, steps: 0 }
    }

    /// The line of a place. One that lies further up, such as the text of an entity, has the line where
    /// it is used.
    fn at(&mut self, place: usize) -> usize {
        if let Some(passed) = self.text.get(self.at..place) {
            self.line += passed.iter().filter(|byte| **byte == b'\n').count();
            self.steps += passed.len();
            self.at = place;
        }
        self.line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_all_properties_cost_one_pass_over_the_text() {
        let text = "<property/>\n".repeat(10_000);
        let mut lines = Lines::new(&text);
        for n in 0..10_000 {
            assert_eq!(lines.at(n * 12), n + 1);
        }
        assert!(lines.steps <= text.len(), "{} steps for {} bytes", lines.steps, text.len());
        assert_eq!(lines.at(0), 10_000);
    }
}
