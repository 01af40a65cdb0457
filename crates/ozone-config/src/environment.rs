//! Settings in environment variables, as Ozone's container image takes them: `OZONE-SITE.XML_key=value` is a property of
//! `ozone-site.xml`, and likewise for any other XML file.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use crate::site::Property;

/// Ozone's entry script pastes a value into XML, so values written for it are escaped. `&amp;` must come last.
const ESCAPES: [(&str, &str); 5] =
    [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];

/// The properties that the environment of this process adds to the file with this name.
pub fn properties(file: &str) -> Vec<Property> {
    parse(file, env::vars_os())
}

fn parse(file: &str, variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<Property> {
    let property = |(name, value): (OsString, OsString)| {
        let name = name.to_str()?;
        Some(Property {
            key: key(file, name)?.to_owned(),
            value: unescaped(&value.to_string_lossy()),
            is_final: false,
            path: Path::new(&format!("${name}")).into(),
            line: None,
        })
    };
    variables.filter_map(property).collect()
}

/// The file name is in any case, and either separator may be a dot or an underscore.
fn key<'a>(file: &str, variable: &'a str) -> Option<&'a str> {
    let mut parts = variable.trim_start_matches('\u{feff}').splitn(3, ['.', '_']);
    let (stem, extension, key) = (parts.next()?, parts.next()?, parts.next()?.trim());
    let matches = stem.eq_ignore_ascii_case(file.strip_suffix(".xml")?)
        && extension.eq_ignore_ascii_case("xml");
    (matches && !key.is_empty()).then_some(key)
}

/// `docker run --env-file` leaves quotes and carriage returns in a value.
fn unescaped(value: &str) -> Option<String> {
    let value = value.trim();
    let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
    let value = ESCAPES.iter().fold(unquoted.to_owned(), |text, (from, to)| text.replace(from, to));
    (!value.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, value: &str) -> Option<(String, Option<String>)> {
        let found = parse("ozone-site.xml", [(name.into(), value.into())].into_iter()).pop()?;
        Some((found.key, found.value))
    }

    #[test]
    fn the_file_name_is_taken_in_every_spelling_and_the_key_as_written() {
        for prefix in
            ["OZONE-SITE.XML_", "OZONE-SITE.xml_", "ozone-site_xml.", "\u{feff}OZONE-SITE.XML_"]
        {
            let (key, _) = read(&format!("{prefix}a.WAL_size"), "1").unwrap();
            assert_eq!(key, "a.WAL_size", "{prefix}");
        }
    }

    #[test]
    fn other_variables_are_ignored() {
        for name in
            ["PATH", "CORE-SITE.XML_a", "OZONE-SITE.XML", "OZONE-SITE.XML_", "OZONE-SITE.SH_a"]
        {
            assert_eq!(read(name, "1"), None, "{name}");
        }
    }

    #[test]
    fn a_value_loses_its_quotes_line_ending_and_xml_escapes() {
        for (written, value) in [
            ("\"3\"\r", Some("3")),
            ("(&amp;(a=b)(c&lt;=&amp;lt;))", Some("(&(a=b)(c<=&lt;))")),
            ("(&(a=b)) </value>", Some("(&(a=b)) </value>")),
            ("\" admins\"", Some(" admins")),
            ("pass\"", Some("pass\"")),
            ("", None),
        ] {
            assert_eq!(read("OZONE-SITE.XML_a", written).unwrap().1.as_deref(), value);
        }
    }
}
