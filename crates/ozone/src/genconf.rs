//! `ozone genconf`: a template `ozone-site.xml` (`GenerateOzoneRequiredConfigurations`).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use clap::Args;
use ozone_cli::failure::Failure;
use ozone_cli::output;
use ozone_config::{default_of, tags};

/// Options of `ozone genconf`.
#[derive(Args, Debug)]
pub struct GenconfArgs {
    /// Existing directory for ozone-site.xml
    #[arg(value_name = "path")]
    directory: PathBuf,
    /// Add the Kerberos settings; edit their principals and keytabs before use
    #[arg(long)]
    security: bool,
}

/// Writes the template, unless the file exists.
///
/// # Errors
/// The directory is missing or not writable.
pub fn run(args: &GenconfArgs) -> Result<(), Failure> {
    if !args.directory.is_dir() {
        return Err(Failure::new("Invalid directory path."));
    }
    let (path, directory) = (args.directory.join("ozone-site.xml"), args.directory.display());
    let mut file = match File::create_new(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            return output::line(&format!(
                "ozone-site.xml already exists at {directory} and will not be overwritten"
            ));
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(Failure::new("Insufficient permission."));
        }
        Err(error) => return Err(Failure::file(&path, &error)),
    };
    if let Err(error) = file.write_all(template(args.security).as_bytes()) {
        // The next run would not overwrite a truncated file.
        let _ = std::fs::remove_file(&path);
        return Err(Failure::file(&path, &error));
    }
    output::line(&format!("ozone-site.xml has been generated at {directory}"))
}

const TRUSTED: &str = "ozonide.trusted.networks";

fn template(security: bool) -> String {
    let kerberos: BTreeSet<_> = tags::keys_of("KERBEROS").filter(|_| security).collect();
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?>\n");
    xml.push_str("<configuration>\n");
    for key in tags::keys_of("REQUIRED").chain(kerberos).chain([TRUSTED]) {
        let _ = writeln!(
            xml,
            "    <property>\n        <name>{key}</name>\n        <value>{}</value>\n    </property>",
            value(key)
        );
    }
    xml + "</configuration>\n"
}

fn value(key: &str) -> &'static str {
    match key {
        // Java writes /tmp, which a reboot or a cleaner empties.
        "ozone.metadata.dirs" => "/var/lib/ozone/metadata",
        "ozone.om.address" | "ozone.scm.names" | "ozone.scm.client.address" => "localhost",
        TRUSTED => "127.0.0.1",
        "ozone.security.enabled" | "ozone.security.http.kerberos.enabled" => "true",
        _ if key.ends_with(".filter.initializers") => {
            "org.apache.hadoop.security.AuthenticationFilterInitializer"
        }
        _ if key.ends_with(".http.auth.type") => "kerberos",
        _ => default_of(key).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use ozone_config::{Configuration, Sources};

    use super::*;

    fn generate(directory: &tempfile::TempDir, security: bool) -> Configuration {
        let directory = directory.path().to_owned();
        run(&GenconfArgs { directory: directory.clone(), security }).unwrap();
        Configuration::load(&Sources { directory: Some(directory), ..Sources::default() }).unwrap()
    }

    #[test]
    fn the_template_has_the_required_keys_and_is_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        for security in [false, true] {
            let conf = generate(&directory, security);
            assert_eq!(conf.written().count(), 5);
            assert_eq!(conf.raw("ozone.scm.names"), Some("localhost"));
        }
        let missing = directory.path().join("missing");
        assert!(run(&GenconfArgs { directory: missing, security: false }).is_err());
    }

    #[test]
    fn the_secure_template_turns_kerberos_on_and_has_no_empty_value() {
        let conf = generate(&tempfile::tempdir().unwrap(), true);
        assert_eq!(conf.raw("ozone.security.enabled"), Some("true"));
        assert_eq!(conf.raw("ozone.om.http.auth.type"), Some("kerberos"));
        assert_eq!(conf.raw("ozone.om.kerberos.principal"), Some("OM/_HOST@REALM"));
        assert!(conf.written().all(|(_, value)| !value.is_empty()));
    }
}
