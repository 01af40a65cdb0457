use ozone_config::Configuration;

use super::*;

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

fn environment(pairs: &[(&str, &str)]) -> Environment<impl Fn(&str) -> Option<String>> {
    Environment(move |name: &str| pairs.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
}

#[test]
fn scalars_stay_texts_and_references_are_resolved() {
    let manifest = read(TEAM).unwrap();
    let (alice, bucket) = (&manifest.users[0].1, &manifest.buckets[0].1);
    assert_eq!(
        (alice.secret.as_deref(), &alice.groups[..]),
        (Some("00712345"), &["analysts".to_owned()][..])
    );
    let key = &alice.keys[0].1;
    assert_eq!(
        (&*key.secret, &key.policy),
        ("from the environment", &updates::Removable::Set(alice.policies["reads"].clone()))
    );
    assert_eq!((bucket.is_versioned, bucket.quota_bytes), (true, Some(10 << 30)));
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
        let (found, clean) = (Manifest::read(file.path()).unwrap(), read(TEAM).unwrap());
        assert!(found.users[0].1.keys[0].1 == clean.users[0].1.keys[0].1);
        assert!(found.buckets[0].1 == clean.buckets[0].1);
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
        ("s3:GetObject", "s3:GetObjekt", 6, "invalid action"),
        ("2030-01-31", "90d", 10, "expires must be"),
        ("*reads}", "null}", 10, "none to remove it"),
        ("  bob:", "  alice:", 11, "alice appears twice"),
        ("  bob:", "  Zoë:", 11, "ASCII"),
        ("  bob:", "\u{a0}\u{a0}bob:", 11, "plain spaces"),
        ("  bob:", "\tbob:", 11, "invalid YAML"),
        ("  reports:", "  Reports:", 13, "ucket"),
        ("10Gi", "much", 13, "quota must be"),
    ] {
        let error = read(&TEAM.replacen(right, wrong, 1)).err().expect(wrong);
        assert!(
            error.starts_with(&format!("team.yaml:{line}: "))
                && error.contains(cause)
                && !error.contains("00712"),
            "{wrong}: {error}"
        );
    }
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
fn half_a_credential_in_the_environment_is_an_error() {
    assert!(environment(&[]).manifest().unwrap().is_none());
    for (given, missing) in
        [("OZONIDE_ACCESS_KEY", "OZONIDE_SECRET_KEY"), ("OZONIDE_SECRET_KEY", "OZONIDE_ACCESS_KEY")]
    {
        assert!(
            environment(&[(given, "something")])
                .manifest()
                .err()
                .unwrap()
                .to_string()
                .starts_with(missing)
        );
    }
}
