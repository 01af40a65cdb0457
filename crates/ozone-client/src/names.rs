//! Names of volumes and buckets, checked before anything is sent (`HddsClientUtils`).

use om_proto::Status;

use crate::OmError;

const NAME_CHARS_MIN: usize = 3;
const NAME_CHARS_MAX: usize = 63;
/// The most characters of an overlong volume name that an error message quotes.
const NAME_CHARS_REPORTED_MAX: usize = 256;
/// The maximum length of a key's full name, in bytes.
const KEY_NAME_BYTES_MAX: usize = 64 << 10;
/// The number of characters of an overlong key name that an error message quotes.
const KEY_NAME_CHARS_REPORTED: usize = 60;

/// Rejects a volume name that the Ozone Manager would reject too.
///
/// # Errors
/// `INVALID_VOLUME_NAME`.
pub fn check_volume(name: &str) -> Result<(), OmError> {
    check(name, "volume", true).map_err(|text| OmError::new(Status::InvalidVolumeName, text))
}

/// Rejects a bucket name that the Ozone Manager would reject in every layout.
///
/// # Errors
/// `INVALID_BUCKET_NAME`.
pub fn check_bucket(name: &str) -> Result<(), OmError> {
    check(name, "bucket", false).map_err(|text| OmError::new(Status::InvalidBucketName, text))
}

/// Rejects a new key name that exceeds the Ozone Manager's length limit, which most likely
/// indicates a bug in the caller. Existing keys with such names can still be read, renamed and
/// deleted.
///
/// # Errors
/// `INVALID_KEY_NAME`.
pub fn check_new_key(name: &str) -> Result<(), OmError> {
    if name.len() <= KEY_NAME_BYTES_MAX {
        return Ok(());
    }
    let shown: String = name.chars().take(KEY_NAME_CHARS_REPORTED).collect();
    let text = format!(
        "Key name {shown}... has {} bytes; at most {KEY_NAME_BYTES_MAX} are allowed",
        name.len()
    );
    Err(OmError::new(Status::InvalidKeyName, text))
}

fn check(name: &str, kind: &str, limit_length: bool) -> Result<(), String> {
    let mut before = '\0';
    let mut numeric = true;
    for char in name.chars() {
        numeric &= char == '.' || char.is_ascii_digit();
        check_char(char, before, kind)?;
        before = char;
    }
    if numeric {
        return Err(format!("{kind} name cannot be an IPv4 address or all numeric"));
    }
    let range = format!("valid length is {NAME_CHARS_MIN}-{NAME_CHARS_MAX} characters");
    let length = name.chars().count();
    if limit_length && length < NAME_CHARS_MIN {
        return Err(format!("{kind} name '{name}' is too short, {range}"));
    }
    if limit_length && length > NAME_CHARS_MAX {
        let (shown, more) = match name.char_indices().nth(NAME_CHARS_REPORTED_MAX) {
            Some((end, _)) => (&name[..end], "..."),
            None => (name, ""),
        };
        return Err(format!("{kind} name '{shown}{more}' is too long, {range}"));
    }
    if name.starts_with(['.', '-']) {
        return Err(format!("{kind} name cannot start with a period or dash"));
    }
    if name.ends_with(['.', '-']) {
        return Err(format!("{kind} name cannot end with a period or dash"));
    }
    Ok(())
}

fn check_char(char: char, before: char, kind: &str) -> Result<(), String> {
    if char.is_uppercase() {
        return Err(format!("{kind} name does not support uppercase characters"));
    }
    if !matches!(char, 'a'..='z' | '0'..='9' | '-' | '.' | '_') {
        return Err(format!("{kind} name has an unsupported character : {char}"));
    }
    match (before, char) {
        ('.', '.') => Err(format!("{kind} name should not have two contiguous periods")),
        ('-', '.') => Err(format!("{kind} name should not have period after dash")),
        ('.', '-') => Err(format!("{kind} name should not have dash after period")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_rejected_in_the_words_of_the_java_client() {
        let cases = [
            ("VOL", "volume name does not support uppercase characters"),
            ("v1", "volume name 'v1' is too short, valid length is 3-63 characters"),
            ("127.0.0.1", "volume name cannot be an IPv4 address or all numeric"),
            ("", "volume name cannot be an IPv4 address or all numeric"),
            ("two..dots", "volume name should not have two contiguous periods"),
            ("dash-", "volume name cannot end with a period or dash"),
            ("a b", "volume name has an unsupported character :  "),
        ];
        for (name, message) in cases {
            assert_eq!(check_volume(name), Err(OmError::new(Status::InvalidVolumeName, message)));
        }
        assert_eq!(check_volume("vol-1.x_y"), Ok(()));
        assert_eq!(check_bucket("b1"), Ok(()));
    }

    #[test]
    fn a_new_key_may_have_a_long_name_and_no_endless_one() {
        assert_eq!(check_new_key(&"ü".repeat(KEY_NAME_BYTES_MAX / 2)), Ok(()));
        let error = check_new_key(&"k".repeat(KEY_NAME_BYTES_MAX + 1)).unwrap_err();
        assert_eq!(error.status, Status::InvalidKeyName);
        assert!(error.message.len() < 200 && error.message.contains("65537 bytes"), "{error}");
    }
}
