//! Entities that a DOCTYPE declares: texts of other files, and a bound on what all of them grow to.

use std::collections::HashMap;

/// Bytes that the entities of a site file may stand for; a chain of entities can name billions.
const GROWTH_BYTES_MAX: usize = 16 << 20;
/// How deep entities may stand in one another; the XML parser has the same limit.
const NESTING_MAX: usize = 10;

/// What a name stands for.
enum Meaning<'a> {
    Text(&'a str),
    File(&'a str),
}

/// The texts of entities that are files, by the name that the DOCTYPE gives the file.
#[derive(Default)]
pub struct Entities {
    files: HashMap<String, String>,
}

impl Entities {
    /// Looks the declarations over before the file is parsed. `read` fetches the text of a file.
    ///
    /// # Errors
    /// A file cannot be read, or the entities grow without measure.
    pub fn declared(
        text: &str,
        mut read: impl FnMut(&str) -> Result<String, String>,
    ) -> Result<Self, String> {
        let mut entities = Self::default();
        let Some(start) = text.find("<!DOCTYPE") else { return Ok(entities) };
        if let Some(name) = parameter(&text[start..]) {
            return Err(format!(
                "the parameter entity %{name}; in the DOCTYPE is not supported; replace it with its declarations"
            ));
        }
        let declarations = declarations(&text[start..]);
        for (name, meaning) in &declarations {
            // Java reads such a file only where its name is used.
            if let Meaning::File(file) = meaning
                && text.contains(&format!("&{name};"))
            {
                entities.files.insert((*file).to_owned(), read(file)?);
            }
        }
        entities.check_growth(text, &declarations)?;
        Ok(entities)
    }

    /// The text of a file that an entity stands for.
    pub fn file(&self, name: &str) -> Option<&str> {
        self.files.get(name).map(String::as_str)
    }

    fn check_growth(&self, text: &str, declared: &[(&str, Meaning<'_>)]) -> Result<(), String> {
        let mut texts: HashMap<&str, &str> = HashMap::new();
        for (name, meaning) in declared {
            let text = match meaning {
                Meaning::Text(text) => Some(*text),
                Meaning::File(file) => self.file(file),
            };
            // The first declaration counts.
            texts.entry(name).or_insert(text.unwrap_or_default());
        }
        let mut sizes: HashMap<&str, usize> = HashMap::new();
        for _ in 0..=NESTING_MAX {
            let grown = |text: &&str| text.len().saturating_add(growth(text, &sizes));
            sizes = texts.iter().map(|(name, text)| (*name, grown(text))).collect();
        }
        if growth(text, &sizes) > GROWTH_BYTES_MAX {
            let megabytes = GROWTH_BYTES_MAX >> 20;
            return Err(format!("XML entities expand to more than {megabytes} MB of text"));
        }
        Ok(())
    }
}

/// What the references in a text stand for, in bytes.
fn growth(text: &str, sizes: &HashMap<&str, usize>) -> usize {
    let names = text.split('&').skip(1).filter_map(|rest| rest.split_once(';'));
    names.fold(0, |sum, (name, _)| sum.saturating_add(sizes.get(name).copied().unwrap_or(0)))
}

/// The name of an `<!ENTITY % name …>` that the DOCTYPE makes use of.
fn parameter(doctype: &str) -> Option<&str> {
    let declared = doctype.split("<!ENTITY").skip(1);
    let names = declared.filter_map(|rest| rest.trim_start().strip_prefix('%'));
    names
        .filter_map(|rest| rest.split_whitespace().next())
        .find(|name| doctype.contains(&format!("%{name};")))
}

/// Every `<!ENTITY name …>` between the brackets of a DOCTYPE.
fn declarations(doctype: &str) -> Vec<(&str, Meaning<'_>)> {
    let mut found = Vec::new();
    let mut rest = doctype;
    while let Some(at) = rest.find('<') {
        rest = &rest[at..];
        if rest.starts_with("<!--") {
            rest = rest.find("-->").map_or("", |end| &rest[end..]);
        } else if let Some(declaration) = rest.strip_prefix("<!ENTITY") {
            found.extend(declaration_of(declaration));
            rest = declaration;
        } else if rest.starts_with("<!") || rest.starts_with("<?") {
            rest = &rest[2..];
        } else {
            break; // the first element
        }
    }
    found
}

/// ` name "text">`, ` name SYSTEM "file">` or ` name PUBLIC "id" "file">`.
fn declaration_of(text: &str) -> Option<(&str, Meaning<'_>)> {
    let (name, rest) = text.trim_start().split_once(char::is_whitespace)?;
    let rest = rest.trim_start();
    if let Some(rest) = rest.strip_prefix("SYSTEM") {
        return Some((name, Meaning::File(quoted(rest)?.0)));
    }
    if let Some(rest) = rest.strip_prefix("PUBLIC") {
        return Some((name, Meaning::File(quoted(quoted(rest)?.1)?.0)));
    }
    Some((name, Meaning::Text(quoted(rest)?.0)))
}

/// The text in quotes, and what comes behind it.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    let quote = text.chars().next().filter(|quote| ['"', '\''].contains(quote))?;
    text[1..].split_once(quote)
}
