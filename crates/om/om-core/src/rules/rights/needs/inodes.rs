//! What policies and Ozone's ACLs must allow for the calls of a NameNode.

use om_proto::inode::{Access, Action, Change, Query, Question};

use super::{
    Need, Right, on_inode, on_name, to_delete, to_edit, to_list, to_list_directory, to_rename,
    to_stat,
};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};

pub(crate) fn of_change<'a>(
    change: &'a Change,
    ns: &Namespace<'_>,
    real: &Bucket,
) -> Result<Vec<Need<'a>>, Failure> {
    let Change { volume, bucket, path, action: Some(action), .. } = change else {
        return Ok(Vec::new());
    };
    Ok(match action {
        Action::MakeDirectory(_) if path.is_empty() => vec![to_stat(volume, bucket, path)],
        Action::MakeDirectory(_) => vec![on_name(volume, bucket, path, Right::Create).name_only()],
        Action::Create(_) => vec![on_name(volume, bucket, path, Right::Create)],
        Action::Resume(_) => vec![on_name(volume, bucket, path, Right::Write)],
        Action::Append(_) | Action::Truncate(_) | Action::SetXattr(_) | Action::RemoveXattr(_) => {
            vec![to_edit(volume, bucket, path)]
        }
        Action::Concat(sources) => {
            let taken = sources.names.iter().flat_map(|source| {
                [on_name(volume, bucket, source, Right::Read), to_delete(volume, bucket, source)]
            });
            taken.chain([to_edit(volume, bucket, path)]).collect()
        }
        Action::Rename(rename) => {
            let replaces = rename.overwrites
                && matches!(real.leaf(ns, &rename.to)?, Leaf::File(_) | Leaf::Folder(_));
            to_rename(volume, bucket, path, &rename.to)
                .into_iter()
                .chain(replaces.then(|| to_delete(volume, bucket, &rename.to)))
                .collect()
        }
        Action::Delete(_) => vec![to_delete(volume, bucket, path)],
        Action::SetMode(_)
        | Action::SetOwner(_)
        | Action::SetTimes(_)
        | Action::EditAcl(_)
        | Action::SetQuota(_)
        | Action::Enforce(_) => {
            vec![on_inode(volume, bucket, path, Right::WriteAcl)]
        }
    })
}

/// The permissions that a query needs. `name` is its path, relative to the snapshot if the path is in one.
pub(crate) fn of_query<'a>(
    query: &'a Query,
    name: &str,
    ns: &Namespace<'_>,
    real: &Bucket,
) -> Result<Vec<Need<'a>>, Failure> {
    let Query { volume, bucket, question, .. } = query;
    Ok(vec![match question {
        Some(Question::List(_)) if query.path == om_proto::snapshot::DIRECTORY => {
            to_list(volume, bucket, "")
        }
        Some(Question::List(_) | Question::Summary(_)) => to_list_directory(volume, bucket, name),
        Some(Question::Diff(_)) => to_list(volume, bucket, ""),
        Some(Question::Access(bits)) if Access::from_bits(*bits).contains(Access::WRITE) => {
            let write = match real.leaf(ns, name)? {
                Leaf::File(_) => to_edit(volume, bucket, name),
                _ => on_name(volume, bucket, name, Right::Create).name_only(),
            };
            return Ok(vec![to_stat(volume, bucket, name), write]);
        }
        _ => to_stat(volume, bucket, name),
    }])
}
