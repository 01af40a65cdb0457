mod moments;

use std::pin::Pin;

use ozone_config::Configuration;
use serde_json::json;

use super::resolve::{Context, Wanted};
use super::state::State;
use super::*;

/// Stores every document as it is.
pub(crate) struct NoRules;

impl BucketRules for NoRules {
    fn properties(&self, setting: Setting, xml: Option<&str>) -> Result<Properties, String> {
        Ok(Properties::from([(setting.property().to_owned(), xml.unwrap_or_default().to_owned())]))
    }

    fn check_change(&self, _: &Properties, _: &Properties) -> Result<(), String> {
        Ok(())
    }

    fn check_master_key<'a>(
        &'a self,
        _: &'a Properties,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>> {
        Box::pin(async { Ok(()) })
    }
}

const TEAM: &str = "\
users:
  alice:
    secret: 00712345
    groups: analysts
    policies:
      reads: &reads
        Version: 2012-10-17
        Statement: {Effect: Allow, Action: 's3:GetObject', Resource: 'arn:aws:s3:::reports/*'}
    keys:
      nightly: {secret: {env: NIGHTLY}, expires: 2030-01-31, policy: *reads}
  bob:
buckets:
  reports: {owner: alice, versioning: yes, quota: 10Gi}
";

fn read(text: &str) -> Result<Manifest, String> {
    let variable = |name: &str| (name == "NIGHTLY").then(|| "from the environment\n".to_owned());
    let parsed = yaml::parse("team.yaml", text)
        .and_then(|root| parse::manifest(&root, Path::new("."), &variable));
    parsed.map_err(|error| error.to_string())
}

fn empty() -> State {
    let mut state = State { has_group_rows: true, ..State::default() };
    state.guards.access_control = true;
    state
}

fn resolve(manifest: &Manifest, current: &State, mode: Mode) -> Result<Wanted, String> {
    let context = Context {
        mode,
        rules: &NoRules,
        layout: om_proto::BucketLayoutProto::ObjectStore,
        knows_all_users: true,
        protected: ["admin".to_owned()].into(),
        short_name: &str::to_owned,
    };
    manifest.resolve(current, &context).map_err(|error| error.to_string())
}

fn applied(text: &str, current: &State, mode: Mode) -> Result<State, String> {
    Ok(resolve(&read(text)?, current, mode)?.state)
}

fn environment(pairs: &[(&str, &str)]) -> Environment<impl Fn(&str) -> Option<String>> {
    Environment(move |name: &str| pairs.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
}

#[test]
fn scalars_stay_texts_and_references_are_resolved() {
    let state = applied(TEAM, &empty(), Mode::Merge).unwrap();
    let (alice, bucket) = (&state.users["alice"], &state.buckets["reports"]);
    assert_eq!(alice.keys["alice"].secret.as_deref(), Some("00712345"));
    assert_eq!(Vec::from_iter(&alice.groups), ["analysts"]);
    let key = &alice.keys["nightly"];
    assert_eq!(
        (key.secret.as_deref(), key.policy.as_ref()),
        (Some("from the environment"), alice.rights.inline.get("reads"))
    );
    assert_eq!(
        (&*bucket.properties["s3.versioning"], bucket.quota_bytes),
        ("Enabled", Some(10 << 30))
    );
}

#[test]
fn a_file_from_windows_gives_the_same_manifest() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!(
        "\u{feff}{}",
        TEAM.replace("{env: NIGHTLY}", "from the environment").replace('\n', "\r\n")
    );
    for bytes in
        [text.clone().into_bytes(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()]
    {
        std::fs::write(&file, bytes).unwrap();
        let found = resolve(&Manifest::read(file.path()).unwrap(), &empty(), Mode::Merge).unwrap();
        assert!(found.state == applied(TEAM, &empty(), Mode::Merge).unwrap());
    }
}

#[test]
fn a_mistake_names_its_line_and_no_secret() {
    for (right, wrong, line, cause) in [
        ("    groups:", "    group:", 4, "unknown field \"group\""),
        ("00712345", "00712", 3, "8 to 256 characters"),
        ("00712345", "${SECRET}", 3, "{env: NAME}"),
        ("00712345", "{evn: A}", 3, "unknown field"),
        ("00712345", "!00712345 x", 3, "quote"),
        ("NIGHTLY", "UNSET", 10, "UNSET: the variable is not set"),
        ("s3:GetObject", "s3:GetObjekt", 8, "invalid action"),
        ("Version: 2012-10-17", "Version: 2012-10-18", 7, "Version must be"),
        ("Effect: Allow", "Effect: Alow", 8, "Effect must be"),
        ("2030-01-31", "90d", 10, "expires must be"),
        ("*reads}", "null}", 10, "none to remove it"),
        ("  bob:", "  alice:", 11, "alice appears twice"),
        ("  bob:", "  Zoë:", 11, "ASCII"),
        ("  bob:", "\u{a0}\u{a0}bob:", 11, "plain spaces"),
        ("    keys:", "    keys:\u{a0}", 10, "U+00A0 in line 9"),
        ("  bob:", "\tbob:", 11, "invalid YAML"),
        ("  reports:", "  Reports:", 13, "ucket"),
        ("10Gi", "much", 13, "quota must be"),
    ] {
        let error =
            applied(&TEAM.replacen(right, wrong, 1), &empty(), Mode::Merge).err().expect(wrong);
        assert!(
            error.starts_with(&format!("team.yaml:{line}: "))
                && error.contains(cause)
                && !error.contains("00712"),
            "{wrong}: {error}"
        );
    }
}

#[test]
fn a_stored_policy_that_is_no_longer_valid_stays_with_a_warning() {
    let policy =
        json!({"Statement": {"Effect": "Deny", "Action": "s3:GetObjekt", "Resource": "*"}});
    let manifest =
        read(&json!({"groups": {"old": {"policies": {"p": policy}}}}).to_string()).unwrap();
    assert!(resolve(&manifest, &empty(), Mode::Start).is_err());
    let mut current = empty();
    current
        .groups
        .entry("old".to_owned())
        .or_default()
        .inline
        .insert("p".to_owned(), format!("{policy:#}"));
    let wanted = resolve(&manifest, &current, Mode::Start).unwrap();
    assert!(wanted.state.groups == current.groups && wanted.warnings[0].contains("invalid action"));
}

#[test]
fn a_policy_widens_only_by_what_the_former_one_does_not_cover() {
    let policy = |effect: &str, action: Value, resource: &str| {
        json!({"Statement": {"Effect": effect, "Action": action, "Resource": resource}}).to_string()
    };
    for (old, new, is_larger) in [
        ((json!(["s3:GetObject", "s3:PutObject"]), "b/*"), (json!("s3:GetObject"), "b/*"), false),
        ((json!("s3:*"), "b/*"), (json!("s3:Get*"), "b/home/${aws:username}/*"), false),
        ((json!("s3:GetObject"), "b/a?"), (json!("s3:GetObject"), "b/a*"), true),
        ((json!("s3:GetObject"), "b/*name*"), (json!("s3:GetObject"), "b/${aws:username}"), true),
        ((json!("s3:GetObject"), "b/a/*"), (json!("s3:GetObject"), "b/*"), true),
    ] {
        let [allowed, denied] = ["Allow", "Deny"].map(|effect| {
            let [old, new] =
                [&old, &new].map(|(action, resource)| policy(effect, action.clone(), resource));
            statements::effect(&[&old], &[&new])
        });
        assert_eq!((allowed.widens(), denied.narrows), (is_larger, is_larger), "{old:?} {new:?}");
    }
}

#[test]
fn every_text_is_read_as_it_was_written() {
    let texts = [
        "",
        "null",
        "~",
        "a: b",
        "- a",
        "#",
        "*",
        " a ",
        "a\nb\r\n",
        "\"\\",
        "é\u{85}\u{a0}\u{2028}\u{feff}😀",
        "007",
        "[a]",
    ];
    let root =
        json!({"list": texts, "nested": [{"a": [], "b": {}, "c": [{"d": texts}]}], "a: b": "c"});
    assert_eq!(yaml::parse("export", &yaml::write(&root)).unwrap().to_json(), root);
}

#[test]
fn aliases_cannot_multiply_a_document() {
    let levels = (1..30)
        .map(|level| format!("l{level}: &l{level} [*l{0}, *l{0}, *l{0}, *l{0}]\n", level - 1));
    assert!(
        read(&format!("l0: &l0 x\n{}", levels.collect::<String>()))
            .err()
            .unwrap()
            .contains("too large")
    );
}

#[test]
fn an_access_key_in_the_environment_owns_the_buckets_and_administers() {
    let variables = environment(&[
        ("OZONIDE_ACCESS_KEY", "\"boss\"\r"),
        ("OZONIDE_SECRET_KEY", "a long secret"),
        ("OZONIDE_BUCKETS", "one, two"),
    ]);
    let buckets = variables.manifest().unwrap().unwrap().buckets;
    assert_eq!(
        buckets.iter().map(|(_, it)| (&*it.name, it.owner.as_deref())).collect::<Vec<_>>(),
        [("one", Some("boss")), ("two", Some("boss"))]
    );
    let mut conf = Configuration::default();
    conf.set("ozone.administrators", "ann");
    variables.configure(&mut conf).unwrap();
    assert_eq!(
        ["ozone.administrators", "ozonide.s3.access.control"].map(|key| conf.raw(key)),
        [Some("ann,boss"), Some("true")]
    );
}

#[test]
fn a_secret_in_the_environment_needs_its_access_key() {
    assert!(environment(&[]).manifest().unwrap().is_none());
    let error = environment(&[("OZONIDE_SECRET_KEY", "something")]).manifest().err().unwrap();
    assert!(error.to_string().starts_with("OZONIDE_ACCESS_KEY"));
    assert!(!environment(&[("OZONIDE_ACCESS_KEY", "admin")]).has_secret_of("admin").unwrap());
}
