//! A page of `ListStatusLight` for a client that walks a tree ([`om_proto::listing`]).
//!
//! A request per directory costs far more than the few rows of a small one. So the page marks the
//! last child of the requested directory and, unless the client groups names, includes the contents
//! of small subdirectories.

use om_proto::{KeyArgs, ListStatusRequest, OmRequest, OmResponse};

use super::list::{Level, Row};
use super::page::{Form, StatusPage};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::operation::Operation;
use crate::rules::rights;

/// A subdirectory with this many children or more is not included; the client lists it separately.
const CHILDREN_MAX: usize = 128;
/// Subdirectories more than this many levels below the requested directory are not included.
const DEPTH_MAX: usize = 16;
/// The most bytes of names and rows that the included subdirectories add to a page.
const INCLUDED_BYTES_MAX: usize = 4 << 20;
/// The minimum of direct children in a page: the first may be the start key, which the client has
/// seen.
const OWN_ROWS_MIN: usize = 2;

/// A row copied out of a scan, so that subdirectories can be scanned afterwards.
struct Child {
    key: Vec<u8>,
    value: Vec<u8>,
    is_folder: bool,
}

impl Child {
    fn row(&self) -> Row<'_> {
        Row { key: &self.key, value: &self.value, is_folder: self.is_folder }
    }
}

/// One page of a directory's children, and whether that is all of them.
fn children(level: &Level, ns: &Namespace<'_>) -> Result<(Vec<Child>, bool), Failure> {
    let mut children = Vec::new();
    let is_complete = level.visit(ns, Form::Light, &mut |Row { key, value, is_folder }| {
        children.push(Child { key: key.to_vec(), value: value.to_vec(), is_folder });
        Ok(())
    })?;
    Ok((children, is_complete))
}

struct Walk<'a, 'n> {
    ns: &'a Namespace<'n>,
    caller: &'a Caller<'a>,
    /// The client's request, whose key name is changed to authorize each subdirectory.
    request: OmRequest,
    page: StatusPage,
    /// Rows that may still be read.
    rows_left: usize,
    bytes_left: usize,
}

/// Builds the page of a directory. With `descends`, subdirectories are included as far as the row
/// limit allows.
pub(super) fn page(
    level: &Level,
    descends: bool,
    request: &OmRequest,
    (ns, caller): (&Namespace<'_>, &Caller<'_>),
    reply: &OmResponse,
) -> Result<Box<StatusPage>, Failure> {
    let mut walk = Walk {
        ns,
        caller,
        request: request.clone(),
        page: StatusPage::new(reply, Form::Light, ns.agreed.block_bytes),
        rows_left: level.max,
        bytes_left: INCLUDED_BYTES_MAX,
    };
    let (children, is_complete) = children(level, ns)?;
    for (position, child) in children.iter().enumerate() {
        if walk.rows_left == 0 && position >= OWN_ROWS_MIN {
            break;
        }
        walk.rows_left = walk.rows_left.saturating_sub(1);
        let entry = walk.push(level, child, if descends { DEPTH_MAX } else { 0 })?;
        if is_complete && position + 1 == children.len() {
            walk.page.mark_last(entry);
        }
    }
    Ok(Box::new(walk.page))
}

impl Walk<'_, '_> {
    /// Adds a child, with what is up to `depth` levels below it. Returns its position in the page.
    fn push(&mut self, level: &Level, child: &Child, depth: usize) -> Result<usize, Failure> {
        let entry = self.page.entry_count();
        level.push(self.ns, &mut self.page, &child.row())?;
        if !child.is_folder || depth == 0 || self.rows_left == 0 {
            return Ok(entry);
        }
        let inner = level.inside(&child.row(), self.rows_left.min(CHILDREN_MAX))?;
        if !self.may_list(&inner.folder) {
            return Ok(entry);
        }
        let (children, is_complete) = children(&inner, self.ns)?;
        self.rows_left = self.rows_left.saturating_sub(children.len());
        let bytes = children.iter().map(|it| inner.folder.len() + it.key.len() + it.value.len());
        if let Some(left) = self.bytes_left.checked_sub(bytes.sum()).filter(|_| is_complete) {
            self.bytes_left = left;
            self.page.mark_children_included(entry);
            for child in &children {
                self.push(&inner, child, depth - 1)?;
            }
        }
        Ok(entry)
    }

    /// Whether a request for this directory would be allowed. If not, the client sends it and gets the error.
    fn may_list(&mut self, folder: &str) -> bool {
        let Some(ListStatusRequest { key_args: KeyArgs { key_name, .. }, .. }) =
            self.request.list_status_request.as_deref_mut()
        else {
            return false;
        };
        *key_name = format!("{}/", folder.trim_end_matches('/'));
        let operation = Operation::Ozone(self.request.cmd_type());
        rights::check_links(&operation, &self.request, self.ns, self.caller).is_ok()
            && rights::check(&operation, &self.request, self.ns, self.caller).is_ok()
    }
}
