//! Keeps a stored policy from allowing more after an upgrade.
//!
//! Earlier releases misread most policy variables, `ForAnyValue` with a negated operator, and `ArnEquals`. The correct reading
//! of such a policy can allow what was denied so far. It is therefore evaluated both ways, and the stricter result holds,
//! until it is set again. Then it is stored with [`CURRENT_MARK`].

/// Ends a stored policy that is evaluated in the current dialect only. It is white space, so earlier releases read it too.
pub(crate) const CURRENT_MARK: &str = "\n\t \t\t \t \n";

/// How the text of a policy is interpreted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    /// As at AWS.
    Current,
    /// As in earlier releases.
    Legacy,
}

/// A stored policy as its author sent it.
pub fn document(stored: &str) -> &str {
    stored.strip_suffix(CURRENT_MARK).unwrap_or(stored)
}
