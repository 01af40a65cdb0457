//! `ozone repair scm cert recover`: restores the certificate files of an SCM from `scm.db` (`RecoverSCMCertificate`).
//!
//! The certificate is chosen by the private key on the disk. Java chooses by the host name, which several may have.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use hdds_security::certificate::{About, Files, KeyPair, Store, about, from_pem};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_config::Configuration;
use ozone_daemon::directories;
use ozone_daemon::recovery::Repair;
use ozone_db::Range;
use ozone_transport::Credentials;
use ozone_transport::rustls::pki_types::CertificateDer;
use scm_core::tables::SCM_CERTIFICATES;

use super::database;
use crate::Mode;

/// The name under which a certificate authority finds its own certificate.
const OWN: &str = "certificate";

/// Options of `ozone repair scm cert recover`.
#[derive(Args, Debug)]
pub struct RecoverArgs {
    /// The directory of scm.db
    #[arg(long, value_name = "dbPath")]
    db: PathBuf,
    #[command(flatten)]
    mode: Mode,
}

struct Certificate {
    der: CertificateDer<'static>,
    about: About,
}

impl Certificate {
    fn number(&self) -> u128 {
        self.about.serial.parse().unwrap_or(0)
    }

    fn is_root(&self) -> bool {
        self.about.subject == self.about.issuer
    }

    fn belongs_to(&self, key: &KeyPair) -> bool {
        Credentials::default().set_own(vec![self.der.clone()], key.to_tls()).is_ok()
    }
}

pub(crate) fn run(session: &Session, args: &RecoverArgs) -> Result<(), Failure> {
    args.mode.run(session, |repair| recover(&session.conf, args, repair))
}

fn recover(
    conf: &Configuration,
    args: &RecoverArgs,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let _lock = args.mode.lock(&args.db.join("LOCK"), "SCM")?;
    let all = read_all(&args.db)?;
    anyhow::ensure!(
        !all.is_empty(),
        "scm.db has no certificates: this SCM has never run with security enabled"
    );
    let serials: Vec<&str> = all.iter().map(|it| it.about.serial.as_str()).collect();
    repair.note(&format!("All Certs in DB : [{}]", serials.join(", ")));

    let metadata = directories::metadata_directory(conf, "ozone.metadata.dirs")?;
    let folder = directories::security_directory(conf, &metadata)?.join("scm");
    let (sub_ca, root_ca) =
        (Folder::new(conf, &folder.join("sub-ca"))?, Folder::new(conf, &folder.join("ca"))?);
    let key = sub_ca.store.key()?.with_context(|| {
        format!(
            "{} has no private key, and scm.db holds none. Use `ozone repair restore --scm`",
            folder.join("sub-ca").display()
        )
    })?;
    let own = all.iter().rfind(|it| it.belongs_to(&key));
    let own = own.context("scm.db has no certificate for the private key of this SCM")?;
    // Roots may share a subject; the one that signed a certificate is the last before it.
    let roots = || all.iter().filter(|it| it.is_root());
    let root =
        roots().rfind(|it| it.about.subject == own.about.issuer && it.number() < own.number());
    let root = root
        .context("scm.db lacks the root CA certificate that signed the certificate of this SCM")?;
    repair.note(&format!("Sub cert serialID for this host: {}", own.about.serial));
    repair.note(&format!("Root cert serialID: {}", root.about.serial));

    for trusted in roots() {
        sub_ca.write(&format!("ROOTCA-{}", trusted.about.serial), &[trusted], repair)?;
    }
    sub_ca.write(&format!("CA-{}", root.about.serial), &[root], repair)?;
    sub_ca.write(&own.about.serial, &[own, root], repair)?;
    sub_ca.write(OWN, &[own, root], repair)?;
    match root_ca.store.key()?.and_then(|key| roots().rfind(|it| it.belongs_to(&key))) {
        Some(own_root) => root_ca.write(OWN, &[own_root], repair),
        None => Ok(()),
    }
}

/// The certificates of all SCMs and roots, oldest first.
fn read_all(db: &Path) -> anyhow::Result<Vec<Certificate>> {
    let store = database::inspect(db, SCM_CERTIFICATES.name, &[])?;
    let mut all = Vec::new();
    for (_, pem) in SCM_CERTIFICATES.rows(&store, Range::ALL)? {
        for der in from_pem(&String::from_utf8_lossy(&pem))? {
            all.push(Certificate { about: about(&der)?, der });
        }
    }
    all.sort_by_key(Certificate::number);
    all.dedup_by(|one, other| one.der == other.der);
    Ok(all)
}

/// The files of one certificate authority.
struct Folder {
    store: Store,
    certificates: PathBuf,
}

impl Folder {
    fn new(conf: &Configuration, path: &Path) -> anyhow::Result<Self> {
        let certificates = path.join(conf.string("hdds.x509.dir.name", "certs")?);
        Ok(Self { store: Store::new(path, Files::read(conf)?), certificates })
    }

    /// Writes a file unless it is correct already.
    fn write(
        &self,
        name: &str,
        chain: &[&Certificate],
        repair: &mut Repair<'_>,
    ) -> anyhow::Result<()> {
        let chain: Vec<_> = chain.iter().map(|it| it.der.clone()).collect();
        if self.store.chain(name).is_ok_and(|found| found.as_ref() == Some(&chain)) {
            return Ok(());
        }
        let file = format!("{name}.crt");
        let path = self.certificates.join(&file);
        if path.try_exists()? {
            // Not beside the others: a daemon reads every file there whose name begins like that of a root.
            let kept = repair.kept_path(&self.certificates).join(&file);
            repair.step(&format!("Keeping {} as {}", path.display(), kept.display()), || {
                Ok(ozone_daemon::durable::replace(&kept, &std::fs::read(&path)?)?)
            })?;
        }
        let what = format!("Writing cert {file} to {}", self.certificates.display());
        repair.step(&what, || Ok(self.store.write(name, &chain)?))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hdds_security::certificate::{Authority, Role, Subject, request, to_pem};
    use ozone_db::{Batch, Durability, Store as _};
    use ozone_db_rocks::{RocksSettings, RocksStore};

    use super::super::output_of;
    use super::*;

    const BITS: usize = 2048;
    const LIFE: Duration = Duration::from_secs(3600);

    #[test]
    fn an_scm_gets_the_certificates_of_its_keys_although_another_has_the_same_host() {
        let home = tempfile::tempdir().unwrap();
        let mut conf = Configuration::default();
        conf.set("ozone.metadata.dirs", home.path().to_str().unwrap());
        let folder = |name: &str| Folder::new(&conf, &home.path().join("scm").join(name)).unwrap();
        let (root_ca, sub_ca) = (folder("ca"), folder("sub-ca"));
        let root_key = root_ca.store.key_or_new(BITS).unwrap();
        let root = Authority::root((root_key, 1), "host", &[], "scm", "cluster", LIFE).unwrap();
        let sign = |key: KeyPair, serial| {
            let (scm_id, cluster_id) = (Some("scm".to_owned()), Some("cluster".to_owned()));
            let subject = Subject { common_name: "scm-sub@host".to_owned(), scm_id, cluster_id };
            root.sign(&request(&key, &subject, &[], true).unwrap(), serial, Role::Scm, BITS, LIFE)
                .unwrap()
        };
        let own = sign(sub_ca.store.key_or_new(BITS).unwrap(), 2);
        let other = sign(KeyPair::generate(BITS).unwrap(), 3);
        let (db, mut batch) = (home.path().join("scm.db"), Batch::default());
        for (row, chain) in [(1, root.chain()), (2, &own[..1]), (3, &other[..1])] {
            batch.put(SCM_CERTIFICATES.name, vec![row], to_pem(chain));
        }
        let store = RocksStore::open(&db, &[SCM_CERTIFICATES.name], &RocksSettings::default());
        store.unwrap().write(batch, Durability::Synced).unwrap();
        ozone_daemon::durable::replace(&sub_ca.certificates.join("ROOTCA-1.crt"), b"\xff").unwrap();
        let run = |dry_run| {
            let args = RecoverArgs { db: db.clone(), mode: Mode { dry_run, force: false } };
            output_of(args.mode, |repair| recover(&conf, &args, repair)).unwrap()
        };

        assert!(run(true).contains("Writing cert 2.crt"));
        assert_eq!(sub_ca.store.chain(OWN).unwrap(), None);
        let output = run(false);
        let kept =
            output.lines().find_map(|line| line.strip_prefix("Keeping ")?.split_once(" as "));
        assert_eq!(std::fs::read(kept.unwrap().1).unwrap(), b"\xff");
        assert_eq!(sub_ca.store.chain(OWN).unwrap().unwrap(), own);
        assert_eq!(sub_ca.store.chain("2").unwrap().unwrap(), own);
        assert_eq!(sub_ca.store.roots().unwrap(), root.chain());
        assert_eq!(root_ca.store.chain(OWN).unwrap().unwrap(), root.chain());
        assert!(!run(false).contains("Writing"));
    }
}
