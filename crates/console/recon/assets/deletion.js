// Deletes selected objects or versions. They are listed first and deleted by name, so anything written after the confirmation stays.

import { confirmed } from "./dialog.js";
import { bytes, counted, messageOf, number } from "./format.js";
import { listSelected } from "./listing.js";
import { children, escaped, field, xml } from "./s3.js";

/** @import { Version } from "./listing.js" */
/** @typedef {{version: Version, code: string, message: string}} Refusal */

const BATCH_KEYS = 250;
const NAMES_SHOWN = 5;
const CHANGED = "it was changed after the question";

/**
 * Whether an object can be replaced under the same name, because it has no version id. Its ETag reveals that. A folder has no content to replace.
 * @param {Version} version
 */
function isReplaceable({ key, bytes, versionId, isLatest, isMarker }) {
  return versionId === "" && isLatest && !isMarker && !(key.endsWith("/") && bytes === 0);
}

/** @type {(bucket: string, batch: Version[], isConditional: boolean) => Promise<Refusal[]>} */
async function deleteBatch(bucket, batch, isConditional) {
  const element = (/** @type {string} */ name, /** @type {string | false} */ text) => (text ? `<${name}>${escaped(text)}</${name}>` : "");
  const objects = batch.map((it) => {
    const condition = element("ETag", isConditional && isReplaceable(it) && it.etag);
    return `<Object>${element("Key", it.key)}${element("VersionId", it.versionId)}${condition}</Object>`;
  });
  const root = await xml("POST", bucket, { delete: "" }, { body: `<Delete><Quiet>true</Quiet>${objects.join("")}</Delete>` });
  if (root?.localName !== "DeleteResult") throw new Error("the response of the S3 gateway is malformed");
  return children(root, "Error").map((error) => {
    const [key, id, code] = [field(error, "Key"), field(error, "VersionId"), field(error, "Code")];
    const unknown = { key, versionId: id, bytes: 0, modified: "", etag: "", isLatest: false, isMarker: false };
    const version = batch.find((it) => it.key === key && it.versionId === id) ?? unknown;
    return { version, code, message: code === "PreconditionFailed" ? CHANGED : `${code}: ${field(error, "Message")}` };
  });
}

/**
 * Deletes the objects that are unchanged. A conditional delete requires the permission to read, so for a user without it a listing compares
 * the ETags instead.
 * @type {(bucket: string, batch: Version[]) => Promise<Refusal[]>}
 */
async function deleteUnchanged(bucket, batch) {
  const refusals = await deleteBatch(bucket, batch, true);
  const denied = refusals.filter(({ code, version }) => code === "AccessDenied" && isReplaceable(version)).map((it) => it.version);
  if (denied.length === 0) return refusals;
  const now = await listSelected({ bucket, folder: "", keys: denied.map((it) => it.key), prefixes: [] }, false);
  const same = denied.filter(({ key, etag }) => now.some((it) => it.key === key && it.etag === etag));
  const again = same.length > 0 ? await deleteBatch(bucket, same, false) : [];
  return [...refusals.filter((it) => !same.includes(it.version)), ...again];
}

/**
 * Deletes the selected folders that these keys are or were in. A directory is listed as an object only once it is empty, so each
 * round reveals the next level.
 * @type {(selection: Selected, keys: string[]) => Promise<void>}
 */
export async function deleteEmptied(selection, keys) {
  const parents = new Set(keys.flatMap((key) => [...key.matchAll(/\//g)].map(({ index }) => key.slice(0, index + 1))));
  while (parents.size > 0) {
    const emptied = (await listSelected({ ...selection, keys: [] }, false)).filter((it) => it.bytes === 0 && parents.delete(it.key));
    if (emptied.length === 0) return;
    for (let start = 0; start < emptied.length; start += BATCH_KEYS) {
      await deleteBatch(selection.bucket, emptied.slice(start, start + BATCH_KEYS), false);
    }
  }
}

/**
 * Separates the versions `null` that were replaced during the confirmation. S3 accepts no condition together with a version id. In a bucket
 * that never had versioning the id is dropped, and in any other a second listing finds the replaced versions.
 * @type {(selection: Selected, found: Version[]) => Promise<{unchanged: Version[], changed: Version[]}>}
 */
async function withoutReplaced(selection, found) {
  if (!found.some((it) => it.versionId === "null")) return { unchanged: found, changed: [] };
  const status = await xml("GET", selection.bucket, { versioning: "" }).then(
    (root) => field(root, "Status"),
    () => "unknown",
  );
  if (status === "") return { unchanged: found.map((it) => ({ ...it, versionId: "" })), changed: [] };
  const now = new Map((await listSelected(selection, true)).filter((it) => it.versionId === "null").map((it) => [it.key, it.etag]));
  const isChanged = (/** @type {Version} */ it) => it.versionId === "null" && (now.get(it.key) ?? it.etag) !== it.etag;
  return { unchanged: found.filter((it) => !isChanged(it)), changed: found.filter(isChanged) };
}

/**
 * Separates the versions that are still noncurrent. An old version becomes the latest one when the newer ones are deleted.
 * @type {typeof withoutReplaced}
 */
async function stillNoncurrent(selection, found) {
  const name = (/** @type {Version} */ it) => JSON.stringify([it.key, it.versionId, it.etag]);
  const now = new Set((await listSelected(selection, true)).filter((it) => !it.isLatest).map(name));
  return { unchanged: found.filter((it) => now.has(name(it))), changed: found.filter((it) => !now.has(name(it))) };
}

/** @param {Selected} selection */
function described({ bucket, folder, keys, prefixes }) {
  if (prefixes.includes("")) return `Everything in ${bucket}/${folder}`;
  const names = [...prefixes.map((name) => (name.endsWith("/") ? name : `${name}…`)), ...keys];
  const more = names.length > NAMES_SHOWN ? [`and ${number(names.length - NAMES_SHOWN)} more`] : [];
  return [...names.slice(0, NAMES_SHOWN).map((name) => `${bucket}/${folder}${name}`), ...more].join("\n");
}

/** For each kind of deletion: the noun for what it deletes, and the warning in its confirmation. */
const KINDS = {
  current: { noun: "object", warning: "Without versioning, this cannot be undone." },
  noncurrent: { noun: "old version", warning: "The latest versions stay. This cannot be undone." },
  all: { noun: "version", warning: "This includes the latest versions, and cannot be undone." },
};

/**
 * Asks for confirmation, deletes, and returns the message to report; nothing if the user has declined.
 * @type {(selection: Selected, kind: keyof KINDS, progress: (text: string) => void) => Promise<string | undefined>}
 */
export async function deleteSelected(selection, kind, progress) {
  const { noun, warning } = KINDS[kind];
  progress("Counting…");
  const found = (await listSelected(selection, kind !== "current")).filter((it) => kind !== "noncurrent" || !it.isLatest);
  if (found.length === 0) return `There are no ${noun}s to delete.`;
  const size = bytes(found.reduce((sum, it) => sum + it.bytes, 0));
  if (!confirmed(`Delete ${counted(found.length, noun)} (${size})?\n\n${described(selection)}\n\n${warning}`)) return undefined;

  // The reverse order deletes a directory after its content, because it must be empty by then.
  found.sort((a, b) => (a.key < b.key ? 1 : -1));
  const { unchanged, changed } = await (kind === "noncurrent" ? stillNoncurrent : withoutReplaced)(selection, found);
  const refusals = changed.map((version) => ({ version, code: "PreconditionFailed", message: CHANGED }));
  let deleted = 0;
  const outcome = () => `${number(deleted)} of ${counted(found.length, noun)}`;
  for (const isLatest of [false, true]) {
    // If an old version could not be deleted, the latest one stays too, so that the old one does not become the latest.
    const kept = new Set(refusals.map((it) => it.version.key));
    const versions = unchanged.filter((it) => it.isLatest === isLatest && !kept.has(it.key));
    for (let start = 0; start < versions.length; start += BATCH_KEYS) {
      progress(`Deleted ${outcome()}…`);
      const batch = versions.slice(start, start + BATCH_KEYS);
      const refused = await deleteUnchanged(selection.bucket, batch).catch((error) => {
        throw new Error(`${messageOf(error)}. At least ${outcome()} were deleted.`);
      });
      const failed = refused.filter((it) => it.code !== "NoSuchKey");
      refusals.push(...failed);
      deleted += batch.length - failed.length;
    }
  }
  const [first] = refusals;
  if (first) throw new Error(`deleted ${outcome()}. ${first.version.key} stays: ${first.message}`);
  // Selected folders are deleted already, so only their parents remain to be checked.
  const keys = found.map((it) => it.key.replace(/\/$/, ""));
  if (kind !== "noncurrent") await deleteEmptied(selection, keys);
  return `Deleted ${counted(deleted, noun)}.`;
}
