//! Validates and normalizes the names of volumes, buckets and keys
//! (`HddsClientUtils.verifyResourceName`, `OmUtils`).

use om_proto::Status;

use crate::error::OmError;

/// Shortest and longest S3 name, in characters.
const LENGTH: std::ops::RangeInclusive<usize> = 3..=63;
/// A name that is too long is cut to this in messages, in characters.
const REPORTED_CHARS_MAX: usize = 200;
/// Where snapshots appear in a bucket.
const SNAPSHOT_FOLDER: &str = ".snapshot";

/// Checks a volume's name.
///
/// # Errors
/// INVALID_VOLUME_NAME.
pub fn check_volume(name: &str, strict: bool) -> Result<(), OmError> {
    check_resource(name, "volume", strict)
        .map_err(|message| OmError::new(Status::InvalidVolumeName, message))
}

/// Checks a bucket's name.
///
/// # Errors
/// INVALID_BUCKET_NAME.
pub fn check_bucket(name: &str, strict: bool) -> Result<(), OmError> {
    check_resource(name, "bucket", strict)
        .map_err(|message| OmError::new(Status::InvalidBucketName, message))
}

/// Checks a snapshot's name.
///
/// # Errors
/// INVALID_SNAPSHOT_ERROR.
pub fn check_snapshot(name: &str) -> Result<(), OmError> {
    check_resource(name, "snapshot", true).map_err(|fault| {
        let name: String = name.chars().take(REPORTED_CHARS_MAX).collect();
        OmError::new(
            Status::InvalidSnapshotError,
            format!("Invalid snapshot name: {name}\n{fault}"),
        )
    })
}

/// Whether a name can be one level of an HDFS path.
pub(crate) fn is_component(name: &str) -> bool {
    name.len() <= 255
        && !matches!(name.trim(), "" | "." | ".." | SNAPSHOT_FOLDER)
        && !name.contains(|c: char| c.is_control() || "/:".contains(c))
}

fn check_resource(name: &str, kind: &str, strict: bool) -> Result<(), String> {
    let mut previous = '\0';
    for c in name.chars() {
        if c.is_uppercase() {
            return Err(format!("{kind} name does not support uppercase characters"));
        }
        let supported = matches!(c, 'a'..='z' | '0'..='9' | '.' | '-') || (c == '_' && !strict);
        if !supported {
            return Err(format!("{kind} name has an unsupported character : {c}"));
        }
        match (previous, c) {
            ('.', '.') => {
                return Err(format!("{kind} name should not have two contiguous periods"));
            }
            ('-', '.') => return Err(format!("{kind} name should not have period after dash")),
            ('.', '-') => return Err(format!("{kind} name should not have dash after period")),
            _ => previous = c,
        }
    }
    if name.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return Err(format!("{kind} name cannot be an IPv4 address or all numeric"));
    }
    if kind != "bucket" || strict {
        check_length(name, kind)?;
    }
    if name.starts_with(['.', '-']) {
        return Err(format!("{kind} name cannot start with a period or dash"));
    }
    if name.ends_with(['.', '-']) {
        return Err(format!("{kind} name cannot end with a period or dash"));
    }
    Ok(())
}

fn check_length(name: &str, kind: &str) -> Result<(), String> {
    let length = name.chars().count();
    if LENGTH.contains(&length) {
        return Ok(());
    }
    let (fault, shown) = if length < *LENGTH.start() {
        ("short", name.to_owned())
    } else if length > REPORTED_CHARS_MAX {
        ("long", format!("{}...", name.chars().take(REPORTED_CHARS_MAX).collect::<String>()))
    } else {
        ("long", name.to_owned())
    };
    Err(format!("{kind} name '{shown}' is too {fault}, valid length is 3-63 characters"))
}

/// Rejects a key name at or below the reserved `.snapshot` directory. `verb` is `create` or
/// `delete`.
///
/// # Errors
/// INVALID_KEY_NAME.
pub fn check_not_snapshot(key: &str, verb: &str) -> Result<(), OmError> {
    let Some(rest) = key.strip_prefix(SNAPSHOT_FOLDER) else { return Ok(()) };
    let message = match rest {
        "" => format!("Cannot {verb} key with reserved name: {SNAPSHOT_FOLDER}"),
        rest if rest.starts_with('/') => {
            format!("Cannot {verb} key under path reserved for snapshot: {SNAPSHOT_FOLDER}/")
        }
        _ => return Ok(()),
    };
    Err(OmError::new(Status::InvalidKeyName, message))
}

/// Rejects a key name with characters that S3 advises against.
///
/// # Errors
/// INVALID_KEY_NAME.
pub fn check_key_characters(key: &str) -> Result<(), OmError> {
    let bad = |c: char| "\\{}<>^%~#|`[]\"".contains(c) || ('\u{80}'..='\u{ff}').contains(&c);
    if key.contains(bad) {
        return Err(OmError::new(Status::InvalidKeyName, format!("Invalid key name: {key}")));
    }
    Ok(())
}

/// The path without leading, doubled and trailing slashes, and `.`/`..` resolved as Hadoop's `Path`
/// does (`OmUtils.normalizeKey`).
pub fn normalize(key: &str, keep_trailing_slash: bool) -> String {
    if is_normal(key) || key.trim().is_empty() {
        return key.to_owned();
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in key.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            other => parts.push(other),
        }
    }
    let mut path = parts.join("/");
    if keep_trailing_slash && key.ends_with('/') {
        path.push('/');
    }
    path
}

/// Whether no component of a name is empty, `.` or `..`.
pub(crate) fn is_normal(key: &str) -> bool {
    !key.as_bytes().split(|byte| *byte == b'/').any(|part| matches!(part, b"" | b"." | b".."))
}

/// Normalises a name that is about to be written, and checks its parts.
///
/// # Errors
/// INVALID_KEY_NAME.
pub fn normalize_new(key: &str) -> Result<String, OmError> {
    let path = normalize(key, false);
    if path.is_empty() {
        return Err(OmError::new(Status::InvalidKeyName, "Invalid KeyPath, empty keyName"));
    }
    if path.split('/').any(|part| part == "." || part == ".." || part.contains(':')) {
        return Err(OmError::new(Status::InvalidKeyName, format!("Invalid KeyPath {path}")));
    }
    Ok(path)
}

/// The part after the last slash.
pub fn leaf(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The part before the last slash, if there is one.
pub fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent)
}

/// The directory at the root of a bucket that holds the trash of all users.
pub const TRASH: &str = ".Trash";

/// The user in whose trash a name is.
pub(crate) fn trash_user(name: &str) -> Option<&str> {
    name.strip_prefix(TRASH)?.strip_prefix('/')?.split('/').next().filter(|it| !it.is_empty())
}

/// The directory of HDFS's home directories, each of which can have a [`TRASH`].
pub(crate) const HOMES: &str = "user";

/// Whether a rename can bring entries into a trash, from which the emptier deletes them. That includes a new name above a trash.
pub(crate) fn moves_into_trash(from: &str, to: &str) -> bool {
    let depth = match to.split('/').take(3).collect::<Vec<_>>()[..] {
        [TRASH, ..] => 2,
        [HOMES] | [HOMES, _] | [HOMES, _, TRASH] => 3,
        _ => return false,
    };
    !from.split('/').take(depth).eq(to.split('/').take(depth))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str) -> String {
        check_volume(name, true).unwrap_err().message.unwrap()
    }

    #[test]
    fn a_rename_to_a_name_in_or_above_a_trash_is_a_move_into_it() {
        for to in [".Trash", ".Trash/a/Current/d", "user", "user/a", "user/a/.Trash/Current"] {
            for from in ["d", ".Trash/b", ".Trash/b/Current", "user/b/.Trash/Current"] {
                assert!(moves_into_trash(from, to), "{from} to {to}");
            }
        }
        for trash in [".Trash/a", "user/a/.Trash"] {
            assert!(!moves_into_trash(&format!("{trash}/Current"), &format!("{trash}/27")));
        }
        assert!(["users", "user/a/d", "d/.Trash"].iter().all(|to| !moves_into_trash("e", to)));
    }

    #[test]
    fn names_are_rejected_with_the_words_of_the_java_om() {
        assert_eq!(volume("v1"), "volume name 'v1' is too short, valid length is 3-63 characters");
        assert_eq!(volume(""), "volume name cannot be an IPv4 address or all numeric");
        assert_eq!(volume("B_X"), "volume name does not support uppercase characters");
        assert_eq!(volume("a_x"), "volume name has an unsupported character : _");
        assert_eq!(volume("1.2.3.4"), "volume name cannot be an IPv4 address or all numeric");
        assert_eq!(volume("-abc"), "volume name cannot start with a period or dash");
        assert_eq!(volume("abc."), "volume name cannot end with a period or dash");
        assert!(volume(&"x".repeat(64)).contains("is too long, valid length is 3-63"));
        assert!(check_volume("vol-1.x", true).is_ok());
        assert!(check_bucket("a_b", false).is_ok());
        assert!(check_bucket("ab", false).is_ok());
    }

    #[test]
    fn paths_lose_superfluous_slashes_only_where_the_layout_asks_for_it() {
        assert_eq!(normalize("/a//b/", false), "a/b");
        assert_eq!(normalize("a/b/", true), "a/b/");
        assert_eq!(normalize_new("a/../b").unwrap(), "b");
        assert!(normalize_new("a/b:c").is_err());
        assert!(normalize_new("///").is_err());
    }

    #[test]
    fn the_snapshot_folder_takes_no_keys() {
        let error = check_not_snapshot(".snapshot/x", "create").unwrap_err();
        assert_eq!(
            error.message.unwrap(),
            "Cannot create key under path reserved for snapshot: .snapshot/"
        );
        assert!(check_not_snapshot(".snapshotx", "create").is_ok());
    }
}
