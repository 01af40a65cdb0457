//! Validates the XML document of a request and rewrites it in a form that `s3s` reads without loss.
//!
//! `s3s` skips CDATA sections, attributes, unknown elements and text between elements, reads `1e3` as 1, and accepts any word
//! for an enum. A lifecycle rule that loses its prefix this way expires a whole bucket.

use std::borrow::Cow;
use std::fmt::{Display, Write as _};

use bytes::Bytes;
use quick_xml::Reader;
use quick_xml::escape::{partial_escape, resolve_xml_entity};
use quick_xml::events::{BytesStart, Event};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::http::errors::{excerpt, not_implemented};
use crate::http::xml_schema::Shape;

/// Rewrites a document with nothing but elements and escaped text. `root` is the content of its root element.
///
/// # Errors
/// `MalformedXML` if it is not well-formed or does not have that shape; `NotImplemented` for an unsupported element.
pub fn canonical(document: &[u8], root: Shape) -> S3Result<Bytes> {
    let text = std::str::from_utf8(document).map_err(|_| malformed("the document is not UTF-8"))?;
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let mut rewriter = Rewriter {
        reader,
        output: String::with_capacity(document.len()),
        depth: 0,
        is_ascii: text.is_ascii(),
    };
    let start = rewriter.next_child("the document")?;
    let start = start.ok_or_else(|| malformed("the document has no root element"))?;
    // The root element's name is copied to the output, where `s3s` checks it.
    if name_of(&start).is_empty() || !name_of(&start).bytes().all(|byte| byte.is_ascii_alphabetic())
    {
        return Err(malformed(format!("unknown root element {}", excerpt(name_of(&start)))));
    }
    rewriter.element(&start, root)?;
    if rewriter.next_child("the document")?.is_some() {
        return Err(malformed("the document has more than one root element"));
    }
    // `DeleteObjects` must accept any key. Other documents are stored, and could not be returned
    // with a character that XML forbids.
    if name_of(&start) != "Delete"
        && let Some(letter) = rewriter.output.chars().find(|letter| is_illegal(*letter))
    {
        return Err(malformed(format!("XML 1.0 has no character U+{:04X}", u32::from(letter))));
    }
    Ok(rewriter.output.into())
}

fn malformed(reason: impl Display) -> S3Error {
    S3Error::with_message(S3ErrorCode::MalformedXML, reason.to_string())
}

enum Token<'a> {
    Start(BytesStart<'a>),
    Text(Cow<'a, str>),
    /// The end of the open element, or of the document if no element is open.
    End,
}

struct Rewriter<'a> {
    reader: Reader<&'a [u8]>,
    output: String,
    /// How many elements are open.
    depth: usize,
    /// Whether the document is pure ASCII, and so means the same in every encoding that it can
    /// declare.
    is_ascii: bool,
}

/// The name without a namespace prefix.
fn name_of<'a>(start: &'a BytesStart<'_>) -> &'a str {
    std::str::from_utf8(start.local_name().into_inner()).unwrap_or_default()
}

fn is_space(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\r' | '\n')
}

impl<'a> Rewriter<'a> {
    fn next(&mut self) -> S3Result<Token<'a>> {
        loop {
            return Ok(match self.reader.read_event().map_err(malformed)? {
                Event::Start(start) | Event::Empty(start) => Token::Start(start),
                Event::End(_) => Token::End,
                Event::Eof if self.depth == 0 => Token::End,
                Event::Eof => return Err(malformed("the document ends inside an element")),
                // Line ends stay as they are: some clients do not escape a carriage return in a key.
                Event::Text(text) => Token::Text(text.decode().map_err(malformed)?),
                Event::CData(text) => Token::Text(text.decode().map_err(malformed)?),
                Event::GeneralRef(reference) => {
                    let letter = reference.resolve_char_ref().map_err(malformed)?;
                    let name = reference.decode().map_err(malformed)?;
                    let text = letter.map(|letter| Cow::Owned(letter.to_string()));
                    let text = text.or_else(|| resolve_xml_entity(&name).map(Cow::Borrowed));
                    let unknown = || malformed(format!("unknown entity {}", excerpt(&name)));
                    Token::Text(text.ok_or_else(unknown)?)
                }
                Event::DocType(_) => return Err(malformed("a DOCTYPE is not allowed")),
                Event::Decl(declaration) => {
                    let encoding = declaration.encoding().transpose().map_err(malformed)?;
                    let is_utf8 = |name: &[u8]| {
                        name.eq_ignore_ascii_case(b"utf-8") || name.eq_ignore_ascii_case(b"utf8")
                    };
                    if !self.is_ascii && encoding.is_some_and(|name| !is_utf8(&name)) {
                        return Err(malformed("the document declares another encoding than UTF-8"));
                    }
                    continue;
                }
                Event::Comment(_) | Event::PI(_) => continue,
            });
        }
    }

    /// Returns the next child element of `parent`, or `None` at its end. Text other than white
    /// space is an error.
    fn next_child(&mut self, parent: &str) -> S3Result<Option<BytesStart<'a>>> {
        loop {
            match self.next()? {
                Token::Start(start) => return Ok(Some(start)),
                Token::End => return Ok(None),
                Token::Text(text) if text.chars().all(is_space) => {}
                Token::Text(text) => {
                    let text = excerpt(&text);
                    return Err(malformed(format!(
                        "{parent} must contain elements, got the text {text}"
                    )));
                }
            }
        }
    }

    /// Reads the text of the element `name`. A child element is an error.
    fn text(&mut self, name: &str) -> S3Result<String> {
        let mut whole = String::new();
        loop {
            match self.next()? {
                Token::Text(text) => whole.push_str(&text),
                Token::End => return Ok(whole),
                Token::Start(_) => {
                    return Err(malformed(format!("{name} must contain text, not elements")));
                }
            }
        }
    }

    /// Validates an element against `shape`, and writes it to the output. The recursion depth is
    /// bounded by the nesting of the shape.
    fn element(&mut self, start: &BytesStart<'_>, shape: Shape) -> S3Result<()> {
        let name = name_of(start);
        self.start_tag(start)?;
        self.depth += 1;
        match shape {
            Shape::Unsupported => return Err(not_implemented(format!("the element {name}"))),
            Shape::Elements(children) => {
                while let Some(child) = self.next_child(name)? {
                    let found = children.iter().find(|(known, _)| *known == name_of(&child));
                    let Some((_, shape)) = found else {
                        let child = excerpt(name_of(&child));
                        return Err(malformed(format!("{name} has no element {child}")));
                    };
                    self.element(&child, *shape)?;
                }
            }
            scalar => {
                let text = self.text(name)?;
                self.output.push_str(&value(name, &text, scalar)?);
            }
        }
        self.depth -= 1;
        let _ = write!(self.output, "</{name}>");
        Ok(())
    }

    /// Writes a start tag, and rejects unknown attributes. The type of a grantee is the only
    /// attribute in the S3 API.
    fn start_tag(&mut self, start: &BytesStart<'_>) -> S3Result<()> {
        let name = name_of(start);
        let _ = write!(self.output, "<{name}");
        for attribute in start.attributes() {
            let attribute = attribute.map_err(malformed)?;
            let key = attribute.key;
            if key.as_namespace_binding().is_some() {
                continue;
            }
            match (name, key.local_name().into_inner()) {
                (_, b"schemaLocation") => {}
                ("Grantee", b"type") => {
                    let kind = String::from_utf8_lossy(&attribute.value);
                    if !["CanonicalUser", "AmazonCustomerByEmail", "Group"].contains(&&*kind) {
                        return Err(malformed(format!("unknown grantee type {}", excerpt(&kind))));
                    }
                    let _ = write!(self.output, " xsi:type=\"{kind}\"");
                }
                (_, other) => {
                    let other = excerpt(&String::from_utf8_lossy(other));
                    return Err(malformed(format!("{name} has no attribute {other}")));
                }
            }
        }
        self.output.push('>');
        Ok(())
    }
}

/// Validates the text of a leaf element against `shape`, and returns it normalized and escaped.
fn value<'a>(name: &str, text: &'a str, shape: Shape) -> S3Result<Cow<'a, str>> {
    let invalid = |rule: &str| malformed(format!("{name} must be {rule}, got {}", excerpt(text)));
    let trimmed = text.trim_matches(is_space);
    match shape {
        Shape::Integer => match trimmed.parse::<i64>() {
            Ok(number) => Ok(number.to_string().into()),
            Err(_) => Err(invalid("an integer")),
        },
        Shape::Boolean => match trimmed.to_ascii_lowercase().as_str() {
            "true" | "1" => Ok("true".into()),
            "false" | "0" => Ok("false".into()),
            _ => Err(invalid("true or false")),
        },
        Shape::OneOf(values) if !values.contains(&text) => Err(invalid(&values.join(" or "))),
        _ => Ok(partial_escape(text)),
    }
}

/// Whether XML 1.0 has no way to write a character, not even as a reference.
fn is_illegal(letter: char) -> bool {
    letter < ' ' && !is_space(letter) || matches!(letter, '\u{fffe}' | '\u{ffff}')
}

/// How a response encodes characters that XML 1.0 does not allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IllegalCharacters {
    /// Replaces them with U+FFFD, so that every client can parse the response.
    Replace,
    /// Writes them as character references, which strict parsers reject. Listings use this, because
    /// a replacement would name a different key.
    Reference,
}

/// Escapes the illegal characters of a response, and carriage returns, which a parser would turn into line feeds.
pub fn escape(document: Bytes, illegal: IllegalCharacters) -> Bytes {
    // In UTF-8, U+FFFE and U+FFFF begin with the byte 0xEF.
    let is_suspect = |byte: u8| byte < b' ' && byte != b'\t' && byte != b'\n' || byte == 0xEF;
    // No early exit, so that the loop is vectorized: listings are long, and nearly all are clean.
    if !document.iter().fold(false, |found, byte| found | is_suspect(*byte)) {
        return document;
    }
    let mut escaped = String::with_capacity(document.len() + 16);
    for letter in String::from_utf8_lossy(&document).chars() {
        if is_illegal(letter) && illegal == IllegalCharacters::Replace {
            escaped.push(char::REPLACEMENT_CHARACTER);
        } else if is_illegal(letter) || letter == '\r' {
            let _ = write!(escaped, "&#{};", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::xml_schema::{ACCESS_CONTROL_POLICY, DELETE, LIFECYCLE, RETENTION};

    fn rewritten(document: &str, root: Shape) -> String {
        String::from_utf8(canonical(document.as_bytes(), root).unwrap().into()).unwrap()
    }

    #[test]
    fn every_spelling_of_a_document_is_rewritten_to_the_same_one() {
        let plain = "<Delete><Object><Key>a&amp;b </Key></Object><Quiet>true</Quiet></Delete>";
        for document in [
            plain,
            "<Delete><Object><Key>a<![CDATA[&b]]> </Key></Object><Quiet> 1 </Quiet></Delete>",
            "\u{feff}<?xml version='1.0'?>\n<s3:Delete xmlns:s3='x'>\n <s3:Object><!-- c -->\
             <s3:Key>a&#38;<!-- d -->b&#x20;</s3:Key></s3:Object><s3:Quiet>True</s3:Quiet></s3:Delete>\n",
        ] {
            assert_eq!(rewritten(document, DELETE), plain, "{document}");
        }
    }

    #[test]
    fn a_grantee_keeps_its_type_under_any_prefix() {
        let acl = |grantee: &str| {
            format!("<P><AccessControlList><Grant>{grantee}</Grant></AccessControlList></P>")
        };
        assert_eq!(
            rewritten(&acl("<Grantee xmlns:n='x' n:type='Group'/>"), ACCESS_CONTROL_POLICY),
            acl("<Grantee xsi:type=\"Group\"></Grantee>")
        );
    }

    #[test]
    fn what_s3s_would_skip_is_malformed() {
        let rules = [
            "<Filter>tmp/</Filter>",
            "<Filter><![CDATA[tmp/]]></Filter>",
            "<Filter Prefix='tmp/'/>",
            "<Filter><prefix>tmp/</prefix></Filter>",
            "<Prefix><And/></Prefix>",
            "<Prefix>&tmp;</Prefix>",
            "<Expiration><Days>1e3</Days></Expiration>",
            "<Expiration><Days/></Expiration>",
            "<Status>enabled</Status>",
        ];
        let rules = rules.map(|rule| format!("<L><Rule>{rule}</Rule></L>"));
        let whole =
            ["<L><Rules/></L>", "<L/><L/>", "<L/>x", "x<L/>", "<L><Rule>", "<L>", "</L>", " "];
        for document in rules.iter().map(String::as_str).chain(whole) {
            let error = canonical(document.as_bytes(), LIFECYCLE).unwrap_err();
            assert_eq!(error.code(), &S3ErrorCode::MalformedXML, "{document}");
        }
    }

    #[test]
    fn an_element_that_is_not_implemented_is_rejected() {
        let error = canonical(b"<R><EventHold>ON</EventHold></R>", RETENTION).unwrap_err();
        assert_eq!(error.code(), &S3ErrorCode::NotImplemented);
    }

    #[test]
    fn a_carriage_return_in_a_response_is_a_character_reference() {
        let escaped = |text: &'static str| escape(text.into(), IllegalCharacters::Replace);
        assert_eq!(escaped("<Key>Icon\r</Key>"), "<Key>Icon&#13;</Key>");
        assert_eq!(escaped("<Key>a\tb\n\u{ff21}</Key>"), "<Key>a\tb\n\u{ff21}</Key>");
    }
}
