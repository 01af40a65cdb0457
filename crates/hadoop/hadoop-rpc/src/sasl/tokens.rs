//! Delegation tokens of clients, and the files in which Hadoop hands them from program to program.
//!
//! ```text
//!  HDTS 0 | count | alias, identifier, password, kind, service | … | count of secrets | alias, bytes | …     lengths as Hadoop's VInt
//!  HDTS 1 | length | CredentialsProto
//! ```

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use bytes::Bytes;
use hadoop_auth::writable::{put_length, put_part, take_length, take_part};
use ozone_config::Configuration;
use prost::Message;

const MAGIC: &[u8] = b"HDTS";
/// Versions of the format.
const WRITABLE: u8 = 0;
const PROTOBUF: u8 = 1;
/// The environment variable that passes a token file to the processes of a job.
const VARIABLE: &str = "HADOOP_TOKEN_FILE_LOCATION";
/// The setting that lists token files.
const SETTING: &str = "hadoop.token.files";
/// The size limit of a token file, in bytes.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A delegation token to log in with.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Token {
    /// The serialized token identifier.
    pub identifier: Vec<u8>,
    /// The secret that authenticates the token's holder.
    pub password: Vec<u8>,
    /// The token type, e.g. `OzoneToken`.
    pub kind: String,
    /// The servers for which the token is valid, as comma-separated `address:port` entries.
    pub service: String,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("kind", &self.kind).field("service", &self.service).finish()
    }
}

#[derive(Clone, PartialEq, Message)]
struct CredentialsProto {
    #[prost(message, repeated, tag = "1")]
    tokens: Vec<EntryProto>,
}

#[derive(Clone, PartialEq, Message)]
struct EntryProto {
    #[prost(string, required, tag = "1")]
    alias: String,
    #[prost(message, optional, tag = "2")]
    token: Option<TokenProto>,
}

#[derive(Clone, PartialEq, Message)]
struct TokenProto {
    #[prost(bytes = "vec", required, tag = "1")]
    identifier: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "2")]
    password: Vec<u8>,
    #[prost(string, required, tag = "3")]
    kind: String,
    #[prost(string, required, tag = "4")]
    service: String,
}

impl Token {
    /// Returns whether the token is for the server at `address`, resolving host names if needed.
    pub(super) async fn is_for(&self, address: SocketAddr) -> bool {
        for place in self.service.split(',') {
            let found = match place.parse::<SocketAddr>() {
                Ok(found) => found == address,
                Err(_) => match tokio::net::lookup_host(place).await {
                    Ok(mut found) => found.any(|found| found == address),
                    Err(_) => false,
                },
            };
            if found {
                return true;
            }
        }
        false
    }

    /// Writes a file that only its owner may read.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        use std::io::Write;
        use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};

        let mut bytes = [MAGIC, &[WRITABLE]].concat();
        put_length(&mut bytes, 1);
        for part in [
            self.service.as_bytes(),
            &self.identifier,
            &self.password,
            self.kind.as_bytes(),
            self.service.as_bytes(),
        ] {
            put_part(&mut bytes, part);
        }
        put_length(&mut bytes, 0);
        let mut file = std::fs::OpenOptions::new();
        let mut file = file.write(true).create(true).truncate(true).mode(0o600).open(path)?;
        // An existing file may have wider permissions.
        file.set_permissions(std::fs::Permissions::from_mode(0o600))?;
        file.write_all(&bytes)
    }
}

/// The tokens in a file.
///
/// # Errors
/// It cannot be read, or holds something else.
pub fn read_tokens(path: &Path) -> io::Result<Vec<Token>> {
    let bad = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    if std::fs::metadata(path)?.len() > FILE_BYTES_MAX {
        return Err(bad("too large for a Hadoop token file"));
    }
    decode_tokens(std::fs::read(path)?.into()).ok_or_else(|| bad("not a Hadoop token file"))
}

/// The tokens in the bytes of such a file; `None` if they are something else.
pub fn decode_tokens(bytes: Bytes) -> Option<Vec<Token>> {
    let (version, mut rest) = bytes.strip_prefix(MAGIC)?.split_first()?;
    match *version {
        WRITABLE => {
            let count = take_length(&mut rest)?;
            let mut tokens = Vec::new();
            for _ in 0..count {
                let _alias = take_part(&mut rest)?;
                tokens.push(Token {
                    identifier: take_part(&mut rest)?.into(),
                    password: take_part(&mut rest)?.into(),
                    kind: String::from_utf8(take_part(&mut rest)?.into()).ok()?,
                    service: String::from_utf8(take_part(&mut rest)?.into()).ok()?,
                });
            }
            Some(tokens)
        }
        PROTOBUF => {
            let found = CredentialsProto::decode_length_delimited(rest).ok()?;
            let tokens = found.tokens.into_iter().filter_map(|entry| entry.token);
            let tokens = tokens.map(|TokenProto { identifier, password, kind, service }| Token {
                identifier,
                password,
                kind,
                service,
            });
            Some(tokens.collect())
        }
        _ => None,
    }
}

/// Loads the tokens from the files in `hadoop.token.files` and `HADOOP_TOKEN_FILE_LOCATION`.
pub(super) fn given(conf: &Configuration) -> Vec<Token> {
    let mut paths = conf.list(SETTING).unwrap_or_default();
    paths.extend(std::env::var(VARIABLE).ok().filter(|path| !path.is_empty()));
    let mut tokens = Vec::new();
    for path in paths {
        match read_tokens(Path::new(&path)) {
            Ok(found) => tokens.extend(found),
            Err(error) => tracing::warn!(path, %error, "failed to read the token file"),
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> Token {
        Token {
            identifier: vec![7; 200],
            password: vec![9; 32],
            kind: "OzoneToken".to_owned(),
            service: "127.0.0.1:9862".to_owned(),
        }
    }

    #[test]
    fn a_file_of_tokens_comes_back_and_is_its_owners_alone() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        std::fs::write(&path, "something longer than a token is not, and open to all").unwrap();
        token().save(&path).unwrap();
        assert_eq!(read_tokens(&path).unwrap(), [token()]);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn both_forms_are_read_and_nothing_else_is() {
        let Token { identifier, password, kind, service } = token();
        let entry = EntryProto {
            alias: "a".to_owned(),
            token: Some(TokenProto { identifier, password, kind, service }),
        };
        let known = CredentialsProto { tokens: vec![entry] }.encode_length_delimited_to_vec();
        let file = [MAGIC, &[PROTOBUF], &known].concat();
        assert_eq!(decode_tokens(file.into()).unwrap(), [token()]);
        for wrong in [&b""[..], b"HDTS", b"HDTS\x02", b"HDTS\x00\x05", b"HDTS\x00\x88", b"token"] {
            assert_eq!(decode_tokens(Bytes::copy_from_slice(wrong)), None, "{wrong:?}");
        }
    }
}
