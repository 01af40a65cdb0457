//! Keeps a stored policy from allowing more after an upgrade.
//!
//! Earlier releases misread most policy variables, `ForAnyValue` with a negated operator, and `ArnEquals`. The correct reading
//! of such a policy can allow what was denied so far. It is therefore evaluated both ways, and the stricter result holds,
//! until it is set again. Then it is stored with [`CURRENT_MARK`].

/// The suffix that marks a stored policy as evaluated in the current dialect only. It is white
/// space, so earlier releases can still parse the policy.
pub(crate) const CURRENT_MARK: &str = "\n\t \t\t \t \n";

/// How the text of a policy is interpreted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    /// Policies are interpreted as at AWS.
    Current,
    /// Policies are interpreted as in earlier releases, which misread variables and some operators.
    Legacy,
}

/// Returns a stored policy as its author sent it, without the dialect mark.
pub fn document(stored: &str) -> &str {
    stored.strip_suffix(CURRENT_MARK).unwrap_or(stored)
}
