//! Checks that a transaction moves each open file along a transition of [`State`], with both of its rows.

use om_proto::open_file::{self, State};

use super::{Violation, text};
use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::journal::ChangedRow;
use crate::rows::summary::Role;
use crate::rows::tables;
use crate::rules::lease::{self, OpenKey};

pub(super) fn check(ns: &Namespace<'_>, changes: &[ChangedRow]) -> Result<(), Violation> {
    let is_checked = ns.has_level(FeatureLevel::ACCOUNT);
    for change in changes.iter().filter(|it| is_checked && it.role == Role::OpenKey) {
        let old = change.old.clone().filter(|it| open_file::may_have_writer(it));
        let Some((old, row)) = old.map(|old| (old, text(&change.row))) else { continue };
        let Some((_, client)) = lease::split_row(&row) else { continue };
        let info = &tables::KEY.decode(&change.row, old)?;
        let new = change.new.clone().map(|it| tables::KEY.decode(&change.row, it)).transpose()?;
        let from = State::of(info, client);
        let to = new.map_or(State::Closed, |it| State::of(&it, client));
        let open = OpenKey { is_tree: change.slot == tables::OPEN_FILE.slot, row: &row, info };
        let is_legal = match (from, to) {
            // Nothing could close a visible key that names a writer without an open key.
            (State::Synced | State::Recovering, State::Closed) => open.visible_half(ns)?.is_none(),
            _ => to == State::Closed || from.leads_to(to),
        };
        if !is_legal {
            return Err(Violation::WrongTransition { row, from, to });
        }
    }
    Ok(())
}
