//! Writes the tables of `docs/reference/condition-keys.md` from those of this crate.

use crate::SESSION_CLAIMS;
use crate::key_table::{Caller, KEYS, Key, Place, SESSION_CLAIM, TOKEN_CLAIM, Values};
use crate::principal::FORMS;

const PAGE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/condition-keys.md");
/// The line of the page below which everything is generated. The text above it is written by hand.
const MARK: &str = "<!-- OZONIDE_WRITE=1 cargo test -p s3-policy reference writes the rest. -->\n";

fn quoted<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    texts.into_iter().map(|it| format!("`{it}`")).collect::<Vec<_>>().join(", ")
}

/// The cells "Policies" and "Callers".
fn scope(places: &[Place], callers: &[Caller]) -> String {
    let is_evaluated = |caller: &&Caller| places.iter().any(|it| it.callers().contains(caller));
    let places =
        places.iter().filter(|place| place.callers().iter().any(|it| callers.contains(it)));
    let places: Vec<_> = places.map(|it| format!("{it:?}")).collect();
    let callers: Vec<_> = callers.iter().filter(is_evaluated).map(|it| format!("{it:?}")).collect();
    format!("{} | {}", places.join(", "), callers.join(", ")).to_lowercase()
}

fn row(name: &str, key: &Key) -> String {
    let values = match key.values {
        Values::Text => "text".to_owned(),
        Values::OneOf(values) => quoted(values.iter().copied()),
        Values::ByCaller(value_of) => {
            quoted(Place::Bucket.callers().iter().map(|it| value_of(*it)))
        }
        Values::Bool => quoted(["true", "false"]),
        Values::Number | Values::TlsVersion => "number".to_owned(),
        Values::Date | Values::EpochTime => "time".to_owned(),
        Values::Address => "IP address".to_owned(),
        Values::PrincipalArn => "ARN".to_owned(),
    };
    let variable = if key.is_variable { "yes" } else { "no" };
    format!("| `{name}` | {} | {values} | {variable} |\n", scope(key.places, key.callers))
}

fn tables() -> String {
    let mut text =
        "\n## Principals\n\n| Principal | Policies | Callers |\n|---|---|---|\n".to_owned();
    for form in FORMS {
        text += &format!("| `{}` | {} |\n", form.spelling, scope(form.places, form.callers));
    }
    text += "\n## Condition keys\n\n| Key | Policies | Callers | Values | Variable |\n|---|---|---|---|---|\n";
    text.extend(KEYS.iter().map(|key| row(key.name, key)));
    text.extend(SESSION_CLAIMS.map(|claim| row(&format!("ISSUER:{claim}"), &SESSION_CLAIM)));
    text + &row("ISSUER:*", &TOKEN_CLAIM)
}

#[test]
fn the_reference_has_all_principals_and_keys() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (introduction, written) = page.split_once(MARK).unwrap();
    if std::env::var_os("OZONIDE_WRITE").is_some() {
        return std::fs::write(PAGE, format!("{introduction}{MARK}{}", tables())).unwrap();
    }
    assert!(written == tables(), "{PAGE} is out of date; run this test with OZONIDE_WRITE=1");
}
