//! Bytes of a site file into text: byte-order mark, declared encoding, else UTF-8.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// How far into a file its XML declaration is looked for.
const DECLARATION_BYTES_MAX: usize = 1024;

/// The text of a file as people save it, an XML file above all, without its byte-order mark.
///
/// # Errors
/// What is wrong, and the way out.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    match bytes {
        [0x00, 0x00, 0xFE, 0xFF, rest @ ..] => return utf_32(rest, u32::from_be_bytes),
        [0xFF, 0xFE, 0x00, 0x00, rest @ ..] => return utf_32(rest, u32::from_le_bytes),
        [0x00, 0x00, 0x00, b'<', ..] => return utf_32(bytes, u32::from_be_bytes),
        [b'<', 0x00, 0x00, 0x00, ..] => return utf_32(bytes, u32::from_le_bytes),
        [0x00, b'<', ..] => return strict(UTF_16BE, bytes),
        [b'<', 0x00, ..] => return strict(UTF_16LE, bytes),
        _ => {}
    }
    if let Some((encoding, mark)) = Encoding::for_bom(bytes) {
        return strict(encoding, &bytes[mark..]);
    }
    let Some(label) = declared(bytes) else { return strict(UTF_8, bytes) };
    // The web's Latin-1 is another one than Java's: it differs from 0x80 to 0x9F.
    if ["iso-8859-1", "iso8859-1", "iso8859_1", "latin1"].contains(&label.as_str()) {
        return Ok(encoding_rs::mem::decode_latin1(bytes).into_owned());
    }
    let encoding = Encoding::for_label(label.as_bytes())
        .ok_or_else(|| format!("unsupported encoding {label:?}; save it as UTF-8"))?;
    // A file that begins with `<?xml`, a byte for each letter, is not UTF-16, whatever it says.
    let wide = encoding == UTF_16LE || encoding == UTF_16BE;
    strict(if wide { UTF_8 } else { encoding }, bytes)
}

/// What `<?xml … encoding="…"?>` says, in small letters.
fn declared(bytes: &[u8]) -> Option<String> {
    let head = &bytes[..bytes.len().min(DECLARATION_BYTES_MAX)];
    let head = head.strip_prefix(b"<?xml")?;
    let end = head.windows(2).position(|two| two == b"?>")?;
    let head = std::str::from_utf8(&head[..end]).ok()?;
    let (_, rest) = head.split_once("encoding")?;
    let rest = rest.trim_start().strip_prefix('=')?.trim_start();
    let quote = rest.chars().next().filter(|quote| ['"', '\''].contains(quote))?;
    rest[1..].split_once(quote).map(|(label, _)| label.trim().to_ascii_lowercase())
}

fn strict(encoding: &'static Encoding, bytes: &[u8]) -> Result<String, String> {
    if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        return Ok(text.into_owned());
    }
    let name = encoding.name();
    if encoding != UTF_8 {
        return Err(format!("the file is not valid {name}; save it as UTF-8"));
    }
    let valid = std::str::from_utf8(bytes).err().map_or(0, |error| error.valid_up_to());
    let line = bytes[..valid].iter().filter(|byte| **byte == b'\n').count() + 1;
    Err(format!(
        "line {line}: byte 0x{:02X} is not UTF-8; save the file as UTF-8, or name its encoding in \
         the first line, e.g. <?xml version=\"1.0\" encoding=\"ISO-8859-1\"?>",
        bytes[valid]
    ))
}

fn utf_32(bytes: &[u8], number: fn([u8; 4]) -> u32) -> Result<String, String> {
    let letters = bytes.chunks(4).map(|four| four.try_into().ok().map(number));
    letters
        .map(|number| number.and_then(char::from_u32))
        .collect::<Option<String>>()
        .ok_or_else(|| "the file is not valid UTF-32; save it as UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const UMLAUT: &str = "<a>Ä€</a>";

    #[test]
    fn marks_and_declarations_say_how_to_read() {
        let wide = |order: fn(u16) -> [u8; 2]| UMLAUT.encode_utf16().flat_map(order);
        let marked = |mark: &[u8], bytes: Vec<u8>| [mark, &bytes].concat();
        let quads = |order: fn(u32) -> [u8; 4]| {
            UMLAUT.chars().flat_map(move |letter| order(u32::from(letter))).collect::<Vec<u8>>()
        };
        for bytes in [
            UMLAUT.as_bytes().to_vec(),
            marked(b"\xEF\xBB\xBF", UMLAUT.as_bytes().to_vec()),
            marked(b"\xFF\xFE", wide(u16::to_le_bytes).collect()),
            marked(b"\xFE\xFF", wide(u16::to_be_bytes).collect()),
            wide(u16::to_le_bytes).collect(),
            wide(u16::to_be_bytes).collect(),
            marked(b"\xFF\xFE\0\0", quads(u32::to_le_bytes)),
            marked(b"\0\0\xFE\xFF", quads(u32::to_be_bytes)),
            quads(u32::to_le_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(UMLAUT), "{bytes:x?}");
        }
        let latin = b"<?xml version='1.0' encoding='ISO-8859-1'?><a>\xC4</a>";
        assert!(decode(latin).unwrap().ends_with("<a>Ä</a>"));
        let windows = b"<?xml version='1.0' encoding = \"windows-1252\"?><a>\x80</a>";
        assert!(decode(windows).unwrap().ends_with("<a>€</a>"));
    }

    #[test]
    fn what_cannot_be_read_is_rejected_with_the_line_and_the_way_out() {
        let error = decode(b"<a>\n\xC4</a>").unwrap_err();
        assert!(error.starts_with("line 2: byte 0xC4") && error.contains("ISO-8859-1"), "{error}");
        assert!(
            decode(b"<?xml version='1.0' encoding='klingon'?>").unwrap_err().contains("klingon")
        );
        assert!(decode(b"\xFF\xFE<\0\0").is_err());
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }
}
