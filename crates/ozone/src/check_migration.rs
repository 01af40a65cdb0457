//! `ozone check-migration`: what Ozonide would reject or ignore in the configuration of a Java cluster, and in its Ranger policies.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use cluster_status::unenforced;
use om::AuthorizerClass;
use ozone_cli::{Failure, GlobalArgs, output};
use ozone_config::{ConfigError, Configuration, Daemon, Standing, effective_default, standing};
use ozone_debug::RangerFiles;
use ranger_plugin::Document;

const DAEMONS: [&str; 6] = ["om", "scm", "datanode", "s3g", "httpfs", "recon"];
/// The settings that Ranger's plugin ignores, and that an OM which uses Ranger therefore ignores too.
const IGNORED_WITH_RANGER: [&str; 6] = [
    "ozone.blacklist.users",
    "ozone.blacklist.groups",
    "ozone.read.blacklist.users",
    "ozone.read.blacklist.groups",
    "ozone.readonly.administrators",
    "ozone.readonly.administrators.groups",
];

/// The ports of a secure cluster that authenticate only with a further switch.
const SWITCHED_PORTS: [(&str, &str); 3] = [
    ("hdds.grpc.tls.enabled", "the ports between daemons, 9872, 9894, 9895, 9856, 9857 and 9886"),
    ("hdds.block.token.enabled", "the datanodes' ports 9855, 9858 and 9859"),
    ("hdds.container.token.enabled", "the datanodes' ports 9855, 9858 and 9859"),
];
const WEB_PORTS: [(&str, &str); 3] = [
    ("ozone.om.http.auth.type", "the OMs' web port 9874"),
    ("hdds.scm.http.auth.type", "the SCMs' web port 9876"),
    ("hdds.datanode.http.auth.type", "the datanodes' web port 9882"),
];

/// Options of `ozone check-migration`.
#[derive(Args, Debug)]
pub struct CheckMigrationArgs {
    /// Policies that Ranger Admin has exported as JSON (default: those in the plugin's cache directory)
    #[arg(long, value_name = "FILE")]
    pub ranger_export: Vec<PathBuf>,
}

/// What a finding means for the migration, ordered from the most severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Consequence {
    Rejected,
    NotEnforced,
    Unsupported,
    Stricter,
    Unchecked,
    Ignored,
}

impl Consequence {
    fn heading(self) -> &'static str {
        match self {
            Self::Rejected => "A daemon does not start with:",
            Self::NotEnforced => "These guards are not enforced:",
            Self::Unsupported => "These grant nothing, and a deny that depends on one applies:",
            Self::Stricter => "These let fewer requests pass than in Java Ozone:",
            Self::Unchecked => "Not checked:",
            Self::Ignored => "These have no effect:",
        }
    }
}

#[derive(Default)]
struct Report(BTreeSet<(Consequence, String)>);

impl Report {
    fn add(&mut self, consequence: Consequence, lines: impl IntoIterator<Item = impl ToString>) {
        self.0.extend(lines.into_iter().map(|line| (consequence, line.to_string())));
    }

    fn add_settings(&mut self, conf: &Configuration) -> Result<(), ConfigError> {
        let checks = Daemon::ALL.map(|daemon| conf.reject_unsupported_security(daemon));
        for check in checks.into_iter().chain([conf.reject_unsupported_gateway_security()]) {
            match check {
                Err(ConfigError::Unguarded(settings)) => {
                    self.add(Consequence::Rejected, settings.lines().map(str::trim))
                }
                other => self.add(Consequence::Rejected, other.err()),
            }
        }
        let guards = unenforced::record(&mut conf.clone(), &DAEMONS)?;
        self.add(Consequence::Rejected, guards.iter().filter(|guard| guard.prevents_start));
        self.add(
            Consequence::NotEnforced,
            guards.iter().filter(|it| !it.is_for_oms && !it.prevents_start),
        );
        self.add_open_ports(conf)?;
        if conf.boolean("ozone.acl.enabled", false)? && !conf.is_set("ozone.acl.authorizer.class") {
            let line = "ozone.acl.enabled (the native authorizer enforces the ACLs, unless ozone.acl.authorizer.class names another)";
            self.add(Consequence::Stricter, [line]);
        }
        let is_named = |key: &str| guards.iter().any(|guard| guard.key == key);
        self.add(Consequence::Ignored, conf.not_yet().iter().filter(|it| !is_named(&it.key)));
        self.add(Consequence::Ignored, conf.unknown_keys());
        for (key, value) in conf.written().filter(|(key, _)| !is_named(key)) {
            if let Some(Standing::WithoutMeaning(reason)) = standing(key)
                && effective_default(key) != Some(value.trim())
            {
                self.add(Consequence::Ignored, [format!("{key} ({reason})")]);
            }
        }
        Ok(())
    }

    /// Names the ports that authenticate nobody, each with the setting that would change that.
    fn add_open_ports(&mut self, conf: &Configuration) -> Result<(), ConfigError> {
        let is_off = |key: &str| conf.boolean(key, false).map(|is_on| !is_on);
        let mut open = Vec::new();
        if is_off("ozone.security.enabled")? {
            open.push("every port (ozone.security.enabled)".to_owned());
        } else {
            for (key, ports) in SWITCHED_PORTS {
                open.extend(is_off(key)?.then(|| format!("{ports} ({key})")));
            }
            let has_spnego = !is_off("ozone.security.http.kerberos.enabled")?;
            for (key, port) in
                WEB_PORTS.into_iter().filter(|_| !conf.is_set(hadoop_auth::keys::KEY_FILE))
            {
                let is_guarded =
                    has_spnego && conf.string(key, "simple")?.eq_ignore_ascii_case("kerberos");
                open.extend(
                    (!is_guarded)
                        .then(|| format!("{port} (ozone.security.http.kerberos.enabled, {key})")),
                );
            }
        }
        let (consequence, remedy) = match conf.trusted_networks()?.is_empty() {
            true => (Consequence::Rejected, "enable that, or set ozonide.trusted.networks"),
            false => (Consequence::Stricter, "only ozonide.trusted.networks are served"),
        };
        self.add(
            consequence,
            open.iter().map(|ports| format!("no authentication on {ports}; {remedy}")),
        );
        Ok(())
    }

    /// Checks the settings that concern Ranger, and returns the file in which the plugin caches the policies.
    fn add_ranger_settings(&mut self, conf: &Configuration) -> anyhow::Result<Option<PathBuf>> {
        for key in IGNORED_WITH_RANGER {
            let line = format!("{key} on the OMs (as in Java Ozone, Ranger alone decides there)");
            self.add(Consequence::Ignored, conf.get(key)?.map(|_| line));
        }
        if conf.boolean("ozone.om.multitenancy.enabled", false)? {
            let line =
                "changes to tenants (with Ranger they are rejected; existing tenants keep working)";
            self.add(Consequence::Ignored, [line]);
        }
        let (settings, review) = ranger_plugin::Settings::review(conf)?;
        self.add(Consequence::Rejected, review.rejected);
        self.add(Consequence::Rejected, settings.check_tls(conf).err().map(|it| format!("{it:#}")));
        self.add(Consequence::Ignored, review.ignored);
        Ok(settings.cache_file(Document::Policies))
    }

    fn add_policies(&mut self, path: PathBuf, checks_subtrees: bool) -> anyhow::Result<()> {
        let engine = RangerFiles::beside(path.clone()).engine()?;
        self.add(Consequence::Unsupported, engine.unsupported());
        let (consequence, effect) = match checks_subtrees {
            true => (
                Consequence::Stricter,
                "also stops the deletion or renaming of a directory above its keys",
            ),
            false => (
                Consequence::NotEnforced,
                "is passed by deleting or renaming a directory above its keys (ozonide.ranger.subtrees.checked)",
            ),
        };
        self.add(
            consequence,
            engine.denies_on_keys().iter().map(|policy| format!("the deny of {policy} {effect}")),
        );
        if engine.policies.service_name().is_empty() {
            let line = format!(
                "the service definition, zones and tags, which the export {} lacks; the plugin's cache has them",
                path.display()
            );
            self.add(Consequence::Unchecked, [line]);
            return Ok(());
        }
        let roles = engine.missing_roles().into_iter().map(|role| format!("the role {role}"));
        let missing = roles.chain(engine.lacks_tags().then(|| "the tags".to_owned()));
        let cause = "which the plugin has not cached; Ranger Admin may reject that download";
        self.add(Consequence::Unsupported, missing.map(|what| format!("{what}, {cause}")));
        Ok(())
    }

    fn print(&self) -> Result<(), Failure> {
        let mut last = None;
        for (consequence, line) in &self.0 {
            if last.replace(*consequence) != Some(*consequence) {
                output::line(consequence.heading())?;
            }
            output::line(&format!("  {line}"))?;
        }
        Ok(())
    }
}

/// Runs `ozone check-migration`.
///
/// # Errors
/// A file cannot be read; or exit code 1 if a daemon would not start, or access would be decided differently.
pub fn run(global: &GlobalArgs, args: CheckMigrationArgs) -> Result<(), Failure> {
    let (conf, mut report) = (global.configuration()?, Report::default());
    if conf.directory().is_none() {
        return Err(Failure::usage(
            "No ozone-site.xml was found; name its directory with `ozone --config DIRECTORY check-migration`",
        ));
    }
    report.add_settings(&conf)?;
    let cached = AuthorizerClass::read(&conf).and_then(|class| match class {
        AuthorizerClass::Ranger => report.add_ranger_settings(&conf).map(Some),
        _ => Ok(None),
    });
    let mut policies = args.ranger_export;
    match cached {
        Ok(Some(Some(path))) if path.exists() => policies.push(path),
        Ok(Some(_)) if policies.is_empty() => {
            let line =
                "Ranger's policies; run this on an Ozone Manager's machine, or use --ranger-export";
            report.add(Consequence::Unchecked, [line]);
        }
        Ok(_) => {}
        Err(error) => report.add(Consequence::Rejected, [format!("{error:#}")]),
    }
    let checks_subtrees = conf.boolean("ozonide.ranger.subtrees.checked", true)?;
    for path in policies {
        report
            .add_policies(path, checks_subtrees)
            .map_err(|error| Failure::new(format!("{error:#}")))?;
    }
    report.print()?;
    if report.0.first().is_some_and(|(worst, _)| *worst <= Consequence::Unsupported) {
        return Err(Failure::Status(1));
    }
    output::line("Found nothing that prevents the migration.")
}
