// Brings back keys from a snapshot, and deleted objects of a bucket with versioning.

import { confirmed } from "./dialog.js";
import { counted, number } from "./format.js";
import { listSelected } from "./listing.js";
import { restore } from "./s3.js";
import { put } from "./server.js";

/** @import { Version } from "./listing.js" */

const NAMES_SHOWN = 15;

/** @type {(names: string[], hasMore?: boolean) => string} */
function listed(names, hasMore) {
  const rest = names.length - NAMES_SHOWN;
  const more = hasMore ? ["and many more"] : rest > 0 ? [`and ${number(rest)} more`] : [];
  return [...names.slice(0, NAMES_SHOWN), ...more].join("\n");
}

/**
 * Lists what a snapshot would put back, asks for confirmation, and restores. Returns the message to report; nothing if the user has declined.
 * @type {(values: Record<string, string>, progress: (text: string) => void) => Promise<string | undefined>}
 */
export async function restoreFromSnapshot({ path = "", name = "", folder = "" }, progress) {
  const send = (/** @type {string} */ change) => put(`snapshots?${new URLSearchParams({ path })}`, { change, name, folder });
  const { names, hasMore } = /** @type {{names: string[], hasMore: boolean}} */ (/** @type {unknown} */ (await send("preview")));
  if (names.length === 0 && !hasMore) return `Nothing here differs from ${name}.`;
  const question = `Restore these from ${name}? Their present content is replaced. Keys that the snapshot lacks stay.`;
  if (!confirmed(`${question}\n\n${listed(names, hasMore)}`)) return undefined;
  progress("Restoring. Keep this page open.");
  return `Restored ${counted(Number((await send("restore")).restored), "key")}.`;
}

/**
 * Makes a copy of the newest version of each deleted object the latest one, after a confirmation. Objects that exist stay as they are.
 * @type {(selection: Selected, progress: (text: string) => void) => Promise<string | undefined>}
 */
export async function restoreDeleted(selection, progress) {
  progress("Counting…");
  const found = await listSelected(selection, true);
  const deleted = new Set(found.filter((it) => it.isLatest && it.isMarker).map((it) => it.key));
  // A listing has the versions of a key from the newest on.
  /** @type {Version[]} */
  const newest = found.filter((it) => !it.isMarker && deleted.delete(it.key));
  if (newest.length === 0) return "There are no deleted objects to restore.";
  if (!confirmed(`Restore ${counted(newest.length, "deleted object")}?\n\n${listed(newest.map((it) => it.key))}`)) return undefined;
  let restored = 0;
  for (const { key, versionId } of newest) {
    progress(`Restored ${number(restored)} of ${counted(newest.length, "object")}…`);
    await restore(`${selection.bucket}/${key}`, versionId, { "If-None-Match": "*" }).then(
      () => restored++,
      // The object was written again meanwhile.
      (error) => error.code === "PreconditionFailed" || Promise.reject(error),
    );
  }
  return `Restored ${counted(restored, "object")}.`;
}
