//! Key file authentication, for clusters without Kerberos.
//!
//! ```text
//!  cluster key ──HMAC(name)──► alice's key ──HMAC(identifier)──► DIGEST-MD5 password
//!  held by servers             held by alice                     never sent
//! ```
//! A key file has one line per key: a user name, or `*` for the cluster key, then `<id>:<Base64>`.
//! The id of a user's key ends with `+` and the time when it was given, so that the OM can revoke it alone.
//! The newest cluster key comes first; older ones are accepted as long as they are listed. A
//! process authenticates with the key that was first when it started, until that is removed from its
//! file. It also accepts keys added to its file since.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use ozone_config::{ConfigError, Configuration};
use parking_lot::Mutex;
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::AuthError;

/// Configuration key for the path of the key file.
pub const KEY_FILE: &str = "ozonide.security.key.file";
/// The realm of principals that authenticate with a key file.
pub const REALM: &str = "KEYS";
/// The name that marks a cluster key in a key file.
const CLUSTER: &str = "*";
/// The prefix that distinguishes key identifiers from Hadoop token identifiers.
const MARK: &str = "ozonide-key ";
/// The same for a header that is valid for one page.
const PAGE_MARK: &str = "ozonide-page ";
/// Precedes the time in the identifier of a header. Earlier releases read it as the sign of the number.
const HEADER_SIGN: char = '+';
const KEY_BYTES: usize = 32;
/// Separates the id of the cluster key from the time at which a user's key was derived from it.
const DATE_MARK: char = '+';
/// The user whose key has no date, because a datanode without the cluster key must verify what the other daemons derive.
const DATANODE: &str = "dn";
/// How long an HTTP `Authorization` header is valid. This is also the allowed clock skew.
const HEADER_LIFE: Duration = Duration::from_secs(300);

/// Unauthenticated callers choose the key id, so an unknown one causes at most one read of the file in this time.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// The cluster keys and user keys of a key file.
#[derive(Clone, Default)]
pub struct Keys {
    cluster: Vec<Key>,
    names: BTreeMap<String, Key>,
    /// The path of the key file, if the keys were read from one.
    path: Option<PathBuf>,
    /// When the file was last reloaded, and the keys it contained then.
    reread: Arc<Mutex<Option<(Instant, Arc<Keys>)>>>,
}

#[derive(Clone, PartialEq, Eq)]
struct Key {
    id: String,
    bytes: Vec<u8>,
}

/// What a password is good for. A header shows its password to the server, which must not be able to log in with it.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    Rpc,
    AllPages,
    /// A path with its query.
    Page(&'a str),
}

/// What an identifier claims.
struct Claim<'a> {
    key_id: &'a str,
    is_of_header: bool,
    time_seconds: u64,
    principal: &'a str,
}

impl<'a> Claim<'a> {
    fn parse(identifier: &'a [u8], mark: &str) -> Option<Self> {
        let mut parts = std::str::from_utf8(identifier).ok()?.strip_prefix(mark)?.splitn(3, ' ');
        let (key_id, time, principal) = (parts.next()?, parts.next()?, parts.next()?);
        let (name, realm) = principal.rsplit_once('@')?;
        let (is_of_header, time_seconds) = (time.starts_with(HEADER_SIGN), time.parse().ok()?);
        (realm == REALM && !name.is_empty() && !principal.contains(char::is_whitespace))
            .then_some(Self { key_id, is_of_header, time_seconds, principal })
    }
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Keys").field(&self.names.keys().collect::<Vec<_>>()).finish()
    }
}

fn sign(key: &[u8], text: &[u8]) -> Vec<u8> {
    // HMAC accepts keys of any length, so this cannot fail.
    let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) else { return Vec::new() };
    mac.update(text);
    mac.finalize().into_bytes().to_vec()
}

/// Returns the first component of a principal, such as `om` for `om/host@KEYS`.
fn first(principal: &str) -> &str {
    principal.split(['/', '@']).next().unwrap_or_default()
}

/// The id of the cluster key in the id of a key, and the key's date if it has one.
fn split_id(id: &str) -> (&str, Option<&str>) {
    let dated = id.rsplit_once(DATE_MARK).filter(|(_, date)| date.parse::<u64>().is_ok());
    dated.map_or((id, None), |(id, date)| (id, Some(date)))
}

/// When the key with this id was given to its user, in milliseconds since 1970; 0 if it has no date.
fn issued_ms(id: &str) -> u64 {
    split_id(id).1.and_then(|date| date.parse().ok()).unwrap_or(0)
}

/// When the key of an RPC login was given to its user, in milliseconds since 1970; 0 if it has no date.
pub fn issued_ms_of(identifier: &[u8]) -> u64 {
    Claim::parse(identifier, MARK).map_or(0, |claim| issued_ms(claim.key_id))
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

impl Key {
    fn parse(text: &str) -> Option<Self> {
        let (id, bytes) = text.split_once(':')?;
        let bytes = STANDARD_NO_PAD.decode(bytes.trim_end_matches('=')).ok()?;
        (!id.is_empty() && bytes.len() == KEY_BYTES).then(|| Self { id: id.to_owned(), bytes })
    }

    fn line(&self, name: &str) -> String {
        format!("{name} {}:{}\n", self.id, STANDARD_NO_PAD.encode(&self.bytes))
    }

    fn of(&self, name: &str) -> Self {
        Self { id: self.id.clone(), bytes: sign(&self.bytes, name.as_bytes()) }
    }

    /// The key of a user with a date. A name has no slash, so it equals no other key.
    fn dated(&self, name: &str, date: &str) -> Self {
        Self { id: format!("{}{DATE_MARK}{date}", self.id), ..self.of(&format!("{name}/{date}")) }
    }

    fn password(&self, identifier: &[u8], purpose: Purpose<'_>) -> Vec<u8> {
        match purpose {
            Purpose::Page(page) => sign(&self.bytes, &[identifier, b" ", page.as_bytes()].concat()),
            Purpose::Rpc | Purpose::AllPages => sign(&self.bytes, identifier),
        }
    }
}

impl Keys {
    /// Returns the contents of a key file with a new random cluster key.
    pub fn new_cluster() -> String {
        let id = hex::encode(rand::random::<[u8; 4]>());
        Key { id, bytes: rand::random::<[u8; KEY_BYTES]>().to_vec() }.line(CLUSTER)
    }

    /// Parses the contents of a key file.
    ///
    /// # Errors
    /// A line is malformed.
    pub fn parse(text: &str) -> Result<Self, AuthError> {
        let mut keys = Self::default();
        let lines = text.trim_start_matches('\u{feff}').lines().enumerate();
        for (number, line) in lines.map(|(number, line)| (number + 1, line.trim())) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let found = line.split_once(char::is_whitespace);
            let found = found.and_then(|(name, key)| Some((name, Key::parse(key.trim())?)));
            let Some((name, key)) = found else {
                return Err(AuthError::new(format!(
                    "line {number} is malformed: expected a name and a key"
                )));
            };
            match name {
                CLUSTER => keys.cluster.push(key),
                _ => drop(keys.names.insert(name.to_owned(), key)),
            }
        }
        Ok(keys)
    }

    /// Reads a key file, which must be accessible only to its owner.
    ///
    /// # Errors
    /// The file cannot be read, is accessible to group or others, or has a malformed line.
    pub fn read(path: &Path) -> Result<Self, AuthError> {
        use std::os::unix::fs::PermissionsExt;
        let failed = |why: String| AuthError::new(format!("{}: {why}", path.display()));
        let about = std::fs::metadata(path).map_err(|error| failed(error.to_string()))?;
        if about.permissions().mode() & 0o077 != 0 {
            return Err(failed(
                "it is accessible to group or others; run chmod 600 on it".to_owned(),
            ));
        }
        let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
        let keys = Self::parse(&text).map_err(|error| failed(error.to_string()))?;
        Ok(Self { path: Some(path.to_owned()), ..keys })
    }

    /// Returns the keys from the key file named in the configuration. All callers in this process
    /// share one instance per file.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn of_conf(conf: &Configuration) -> Result<Option<Arc<Self>>, ConfigError> {
        static KNOWN: OnceLock<Mutex<BTreeMap<PathBuf, Arc<Keys>>>> = OnceLock::new();
        let Some(text) = conf.get(KEY_FILE)?.filter(|path| !path.is_empty()) else {
            return Ok(None);
        };
        let path = PathBuf::from(&text);
        let mut known = KNOWN.get_or_init(Mutex::default).lock();
        if let Some(keys) = known.get(&path) {
            return Ok(Some(keys.clone()));
        }
        let keys = Self::read(&path);
        let keys = keys.map_err(|error| {
            conf.malformed(KEY_FILE, &text, &format!("a readable key file ({error})"))
        })?;
        Ok(Some(known.entry(path).or_insert(Arc::new(keys)).clone()))
    }

    /// Returns the line to put in the key file of user `name`, or `None` if the cluster key is
    /// missing or the name is invalid.
    pub fn give(&self, name: &str) -> Option<String> {
        let is_name = !name.is_empty() && !name.contains(['/', '@', '*', '#']);
        let key = self.cluster.first().filter(|_| is_name && !name.contains(char::is_whitespace));
        let date = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        Some(
            if name == DATANODE { key?.of(name) } else { key?.dated(name, &date.to_string()) }
                .line(name),
        )
    }

    /// Derives a secret for `purpose` from each cluster key. Returns them with the keys' ids, the newest first.
    pub fn derive(&self, purpose: &str) -> Vec<(String, [u8; KEY_BYTES])> {
        // A user name has no slash, so no user has such a key.
        let derived = self.cluster.iter().map(|key| key.of(&format!("/{purpose}")));
        derived.filter_map(|key| Some((key.id, key.bytes.try_into().ok()?))).collect()
    }

    /// Returns the user name if the file holds exactly one user key and no cluster key.
    pub fn only_name(&self) -> Option<&str> {
        let name = self.names.keys().next()?;
        (self.names.len() == 1 && self.cluster.is_empty()).then_some(name)
    }

    /// Returns the identifier and password with which `principal` authenticates.
    ///
    /// # Errors
    /// The file has neither a key for the principal nor a cluster key.
    pub fn prove(&self, principal: &str) -> Result<(Vec<u8>, Vec<u8>), AuthError> {
        self.prove_for(principal, Purpose::Rpc)
    }

    fn prove_for(
        &self,
        principal: &str,
        purpose: Purpose<'_>,
    ) -> Result<(Vec<u8>, Vec<u8>), AuthError> {
        let name = first(principal);
        let key = self.login_key(name, Instant::now());
        let key = key.ok_or_else(|| AuthError::new(format!("{KEY_FILE} has no key for {name}")))?;
        let (id, time) = (&key.id, now());
        let identifier = match purpose {
            Purpose::Rpc => format!("{MARK}{id} {time} {principal}"),
            Purpose::AllPages => format!("{MARK}{id} {HEADER_SIGN}{time} {principal}"),
            Purpose::Page(_) => format!("{PAGE_MARK}{id} {time} {principal}"),
        };
        let password = key.password(identifier.as_bytes(), purpose);
        Ok((identifier.into_bytes(), password))
    }

    /// The keys with which `name` can authenticate, the preferred one first.
    fn keys_of(&self, name: &str) -> impl Iterator<Item = Key> {
        let derived = self.cluster.iter().map(move |key| key.of(name));
        self.names.get(name).cloned().into_iter().chain(derived)
    }

    /// A new key may not have reached all servers while the file still has the former one.
    fn login_key(&self, name: &str, now: Instant) -> Option<Key> {
        let former = self.keys_of(name).next()?;
        let current = self.reloaded(now).filter(|keys| keys.keys_of(name).all(|key| key != former));
        current.and_then(|it| it.keys_of(name).next()).or(Some(former))
    }

    /// What the file has now; nothing if it cannot be read.
    fn reloaded(&self, now: Instant) -> Option<Arc<Self>> {
        let (path, mut reread) = (self.path.as_ref()?, self.reread.lock());
        if reread.as_ref().is_none_or(|(at, _)| now >= *at + REREAD_INTERVAL) {
            *reread = Some((now, Arc::new(Self::read(path).unwrap_or_default())));
        }
        reread.as_ref().map(|(_, keys)| Arc::clone(keys))
    }

    fn derived_key(&self, claim: &Claim<'_>) -> Option<Key> {
        let ((id, date), name) = (split_id(claim.key_id), first(claim.principal));
        let cluster = self.cluster_key(id, Instant::now())?;
        Some(date.map_or_else(|| cluster.of(name), |date| cluster.dated(name, date)))
    }

    /// Returns the cluster key with this id. An unknown id reloads the file, because the key may
    /// have been added since startup.
    fn cluster_key(&self, id: &str, now: Instant) -> Option<Key> {
        let find = |keys: &[Key]| keys.iter().find(|key| key.id == id).cloned();
        find(&self.cluster).or_else(|| find(&self.reloaded(now)?.cluster))
    }

    /// Returns the principal that an identifier names, and the password that the client must know.
    pub fn password(&self, identifier: &[u8]) -> Option<(String, Vec<u8>)> {
        let claim = Claim::parse(identifier, MARK).filter(|claim| !claim.is_of_header)?;
        let password = self.derived_key(&claim)?.password(identifier, Purpose::Rpc);
        Some((claim.principal.to_owned(), password))
    }

    /// Returns the HTTP `Authorization` header that authenticates `principal`.
    ///
    /// # Errors
    /// See [`Self::prove`].
    pub fn header(&self, principal: &str) -> Result<String, AuthError> {
        self.prove_for(principal, Purpose::AllPages).map(bearer)
    }

    /// The same for only one path and query, so that the server can do nothing else with it.
    ///
    /// # Errors
    /// See [`Self::prove`].
    pub fn page_header(&self, principal: &str, page: &str) -> Result<String, AuthError> {
        self.prove_for(principal, Purpose::Page(page)).map(bearer)
    }

    /// Verifies the header of a request for `page`, a path with its query. Returns its principal and the date of its key, or `None` if it is invalid or expired.
    ///
    /// Without the cluster key, only the users whose keys the file has can be verified.
    pub fn sender(&self, header: &str, page: &str) -> Option<(String, u64)> {
        let (identifier, given) = header.strip_prefix("Bearer ")?.split_once('.')?;
        let identifier = STANDARD_NO_PAD.decode(identifier).ok()?;
        let given = STANDARD_NO_PAD.decode(given).ok()?;
        let (claim, purpose) = match Claim::parse(&identifier, PAGE_MARK) {
            Some(claim) => (claim, Purpose::Page(page)),
            None => (Claim::parse(&identifier, MARK)?, Purpose::AllPages),
        };
        let listed = self.names.get(first(claim.principal));
        let listed = listed.filter(|key| self.cluster.is_empty() && key.id == claim.key_id);
        let key = listed.cloned().or_else(|| self.derived_key(&claim))?;
        let password = key.password(&identifier, purpose);
        let is_right = bool::from(given.ct_eq(&password));
        let is_fresh = now().abs_diff(claim.time_seconds) <= HEADER_LIFE.as_secs();
        (is_right && is_fresh).then(|| (claim.principal.to_owned(), issued_ms(claim.key_id)))
    }
}

fn bearer((identifier, password): (Vec<u8>, Vec<u8>)) -> String {
    format!("Bearer {}.{}", STANDARD_NO_PAD.encode(identifier), STANDARD_NO_PAD.encode(password))
}

/// Returns the id of the key that an identifier was made with, or `None` for a token identifier.
pub fn key_id(identifier: &[u8]) -> Option<&str> {
    let id = std::str::from_utf8(identifier).ok()?.strip_prefix(MARK)?.split(' ').next()?;
    id.chars().all(|c| c.is_ascii_graphic()).then_some(id)
}

/// The principal name of each daemon under key file authentication, by the prefix of its
/// configuration keys.
const DAEMONS: [(&str, &str); 4] =
    [("ozone.om.", "om"), ("hdds.scm.", "scm"), ("hdds.datanode.", "dn"), ("ozone.s3g.", "s3g")];

/// Returns the principal that replaces the daemon's Kerberos principal setting `key` under key file
/// authentication.
pub(crate) fn daemon(key: &str) -> Option<String> {
    let (_, name) = DAEMONS.iter().find(|(begin, _)| key.starts_with(begin))?;
    Some(format!("{name}/_HOST@{REALM}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_the_key_of_a_name_proves_it() {
        let text = Keys::new_cluster();
        let cluster = Keys::parse(&text).unwrap();
        let alice = Keys::parse(&cluster.give("alice").unwrap()).unwrap();
        assert_eq!((alice.only_name(), cluster.only_name()), (Some("alice"), None));
        let (identifier, password) = alice.prove("alice@KEYS").unwrap();
        assert_eq!(cluster.password(&identifier), Some(("alice@KEYS".to_owned(), password)));
        assert!(alice.prove("bob@KEYS").is_err() && alice.give("bob").is_none());
        assert_eq!(alice.password(&identifier), None, "she cannot check others");
        let other = Keys::parse(&Keys::new_cluster()).unwrap();
        assert_eq!(other.password(&identifier), None);
        // A name does not become another one.
        let forged = String::from_utf8(identifier).unwrap().replace("alice", "bob");
        let (_, expected) = cluster.password(forged.as_bytes()).unwrap();
        assert_ne!(expected, alice.prove("alice@KEYS").unwrap().1);
        for wrong in ["", "a/b", "a@b", "*", "a b", "#a"] {
            assert!(cluster.give(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn a_header_is_good_for_minutes_and_for_who_made_it() {
        let cluster = Keys::parse(&Keys::new_cluster()).unwrap();
        let header = cluster.header("om/host@KEYS").unwrap();
        assert_eq!(cluster.sender(&header, "/").unwrap().0, "om/host@KEYS");
        for wrong in ["", "Bearer a.b", "Bearer .", &header[..header.len() - 4], &header[7..]] {
            assert_eq!(cluster.sender(wrong, "/"), None, "{wrong}");
        }
        // As earlier releases make it.
        for (age, is_valid) in [(100, true), (400, false)] {
            let old = format!("{MARK}{} {} alice@KEYS", cluster.cluster[0].id, now() - age);
            let (_, password) = cluster.password(old.as_bytes()).unwrap();
            let header = bearer((old.into_bytes(), password));
            assert_eq!(cluster.sender(&header, "/").is_some(), is_valid);
        }
    }

    #[test]
    fn a_server_can_use_a_header_neither_as_a_login_nor_for_another_page() {
        let cluster = Keys::parse(&Keys::new_cluster()).unwrap();
        let of_page = cluster.page_header("admin@KEYS", "/jmx?qry=a").unwrap();
        let pages = ["/jmx?qry=a", "/jmx", "/dbCheckpoint"];
        assert_eq!(pages.map(|it| cluster.sender(&of_page, it).is_some()), [true, false, false]);
        for header in [of_page, cluster.header("admin@KEYS").unwrap()] {
            let identifier = header["Bearer ".len()..].split('.').next().unwrap();
            assert_eq!(cluster.password(&STANDARD_NO_PAD.decode(identifier).unwrap()), None);
        }
    }

    #[test]
    fn a_datanode_without_the_cluster_key_accepts_only_the_headers_of_its_own_user() {
        let cluster = Keys::parse(&Keys::new_cluster()).unwrap();
        let datanode = Keys::parse(&cluster.give("dn").unwrap()).unwrap();
        let sender = |principal| datanode.sender(&cluster.header(principal).unwrap(), "/prom");
        assert_eq!(
            [sender("dn@KEYS"), sender("admin@KEYS")],
            [Some(("dn@KEYS".to_owned(), 0)), None]
        );
    }

    #[test]
    fn an_older_key_of_the_cluster_counts_as_long_as_it_is_there() {
        let (old, new) = (Keys::new_cluster(), Keys::new_cluster());
        let (identifier, _) = Keys::parse(&old).unwrap().prove("dn/h@KEYS").unwrap();
        let both = format!("\u{feff}# new first\r\n{new}\r\n{old}");
        assert!(Keys::parse(&both).unwrap().password(&identifier).is_some());
        assert!(Keys::parse(&new).unwrap().password(&identifier).is_none());
        let error = Keys::parse("alice\n").unwrap_err().to_string();
        assert!(error.contains("line 1"), "{error}");
    }

    #[test]
    fn a_running_daemon_accepts_a_key_that_was_added_to_its_file_and_goes_on_with_the_old_one() {
        use std::os::unix::fs::PermissionsExt;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        let (old, new) = (Keys::new_cluster(), Keys::new_cluster());
        std::fs::write(&file, &old).unwrap();
        let running = Keys::read(file.path()).unwrap();
        let (identifier, _) = Keys::parse(&new).unwrap().prove("dn/h@KEYS").unwrap();
        assert!(running.password(&identifier).is_none());

        std::fs::write(&file, format!("{new}{old}")).unwrap();
        let (id, (read_at, _)) =
            (key_id(&identifier).unwrap(), running.reread.lock().clone().unwrap());
        let too_soon = read_at + REREAD_INTERVAL / 2;
        assert!(running.cluster_key(id, too_soon).is_none(), "the file is not read for each call");
        assert!(running.cluster_key(id, read_at + REREAD_INTERVAL).is_some());
        assert!(running.password(&identifier).is_some());
        let (own, _) = running.prove("om/h@KEYS").unwrap();
        assert!(Keys::parse(&old).unwrap().password(&own).is_some());
    }

    #[test]
    fn a_running_client_takes_the_key_that_replaces_its_own() {
        let [old, new] =
            [(); 2].map(|()| Keys::parse(&Keys::new_cluster()).unwrap().give("alice").unwrap());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &old).unwrap();
        let (running, mut now) = (Keys::read(file.path()).unwrap(), Instant::now());
        for (text, expected) in [("half written", &old), (&new, &new)] {
            std::fs::write(&file, text).unwrap();
            now += REREAD_INTERVAL;
            let expected = Keys::parse(expected).unwrap();
            assert!(running.login_key("alice", now) == expected.keys_of("alice").next());
        }
    }

    #[test]
    fn a_file_that_others_can_read_is_rejected() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        std::fs::write(&path, Keys::new_cluster()).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert!(Keys::read(&path).unwrap_err().to_string().contains("chmod 600"));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        Keys::read(&path).unwrap();
    }
}
