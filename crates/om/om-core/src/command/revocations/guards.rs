//! Keeps a restore from disabling a guard, or from bringing back a former administrator.

use ozone_db::DbError;

use crate::Namespace;
use crate::namespace::guards;

/// Enables the guards that the `later` value of the row has enabled, and removes a former administrator. Returns a description of the change.
pub(super) fn restrict(
    ns: &mut Namespace<'_>,
    later: Option<&[u8]>,
) -> Result<Option<String>, DbError> {
    let (mut restored, mut lines) = (ns.guards()?, Vec::new());
    // A state without the row has revoked nothing.
    let Some(later) = later.map(|row| guards::decode(Some(row))).transpose()? else {
        return Ok(None);
    };
    if later.access_control() && !restored.access_control() {
        restored.access_control = Some(true);
        lines.push("the guard access-control was enabled".to_owned());
    }
    if later.single_account() && !restored.single_account() {
        restored.single_account = Some(true);
        lines.push("the guard single-account was enabled".to_owned());
    }
    if !restored.administrator.is_empty() && restored.administrator != later.administrator {
        let former = std::mem::take(&mut restored.administrator);
        lines.push(format!("user {former} ceased to be an administrator"));
    }
    if lines.is_empty() {
        return Ok(None);
    }
    restored.changed = restored.changed.max(later.changed);
    ns.put_guards(&restored);
    Ok(Some(lines.join("; ")))
}
