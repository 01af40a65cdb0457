// Copies, moves and renames objects. No target is ever replaced, and a source is deleted only after that very content was copied.

import { deleteEmptied } from "./deletion.js";
import { askText, confirmed } from "./dialog.js";
import { counted, number } from "./format.js";
import { listSelected } from "./listing.js";
import { copyHeaders, field, request, retried, S3Error, xml } from "./s3.js";
import { addTransfers, existing, TRANSFERS_MAX } from "./transfers.js";

/** @import { Version } from "./listing.js" */
/** @typedef {"copy" | "move"} Kind */

const isFolder = (/** @type {Version} */ { key, bytes }) => key.endsWith("/") && bytes === 0;
const isConflict = (/** @type {unknown} */ error) => error instanceof S3Error && error.code === "PreconditionFailed";

/** @param {string} path */
async function etagOf(path) {
  const head = await request("HEAD", path).catch((error) => {
    if (error.isTransient) throw error;
  });
  return head?.getResponseHeader("ETag");
}

/**
 * Returns the ETags of the content that was copied, and of the copy.
 * @type {(from: string, to: string, watch: Watch) => Promise<{source: string, target: string}>}
 */
async function copyObject(from, to, watch) {
  const head = await retried(() => request("HEAD", from), watch);
  const source = head.getResponseHeader("ETag") ?? "";
  const headers = { ...copyHeaders(from, head), "X-Amz-Copy-Source-If-Match": source, "If-None-Match": "*" };
  // The gateway copies an object of any size in one request, with all its metadata, and keeps the connection alive meanwhile.
  const result = await retried(() => xml("PUT", to, {}, { headers }), watch).catch((error) => {
    throw isConflict(error) ? new Error(`${to} exists, or the source has changed; both stay`) : error;
  });
  if (result?.localName !== "CopyObjectResult") throw new Error("the response of the S3 gateway is malformed; the source stays");
  return { source, target: field(result, "ETag") };
}

/**
 * Copies a folder with its metadata, unless the target exists. A folder that is in no listing exists as an object only if it has metadata.
 * @type {(from: string, to: string, isListed: boolean, watch: Watch) => Promise<void>}
 */
async function copyFolder(from, to, isListed, watch) {
  const head = await retried(() => request("HEAD", from), watch).catch((error) => {
    // For a folder that does not exist, S3 may return 403 instead of 404.
    if (error.status !== 404 && (isListed || error.status !== 403)) throw error;
  });
  if (!head && !isListed) return;
  const headers = { ...(head ? copyHeaders(from, head) : {}), "If-None-Match": "*" };
  const create = async () => {
    if (!head) await request("PUT", to, {}, { headers, body: new Blob() });
    else if ((await xml("PUT", to, {}, { headers }))?.localName !== "CopyObjectResult") {
      throw new Error("the response of the S3 gateway is malformed; the source stays");
    }
  };
  await retried(create, watch).catch((error) => {
    if (!isConflict(error)) throw error;
  });
}

/**
 * Returns the function that a transfer runs. After a failure, it continues with the step that has failed.
 * @type {(kind: Kind, from: string, to: string) => (watch: Watch) => Promise<void>}
 */
function mover(kind, from, to) {
  /** @type {Awaited<ReturnType<typeof copyObject>> | undefined} */
  let etags;
  let isLate = false;
  return async (watch) => {
    watch.waiting("Copying…");
    etags ??= await copyObject(from, to, watch);
    const { source, target } = etags;
    const remove = async () => {
      // The copy may have been deleted or moved back since the first attempt.
      if (isLate && (await etagOf(to)) !== target) throw new Error("the copy has changed, is gone, or is not readable");
      isLate = true;
      await request("DELETE", from, {}, { headers: { "If-Match": source } });
    };
    if (kind === "copy") return;
    await retried(remove, watch).catch((error) => {
      if (error.code === "NoSuchKey") return;
      throw new Error(`copied, but the source stays: ${isConflict(error) ? "it has changed meanwhile" : error.message}`);
    });
  };
}

/**
 * Whether the bucket has only `objects`, also `directories`, or enforces their `modes`.
 * @param {Selected} selection
 */
async function semanticsOf({ bucket, folder, keys, prefixes }) {
  const query = { "list-type": "2", prefix: folder + (keys[0] ?? prefixes[0]), "max-keys": "1", "x-ozonide-semantics": "" };
  return (await retried(() => request("GET", bucket, query))).getResponseHeader("x-ozonide-semantics");
}

/**
 * Queues the transfers of a selection to `bucket`. The new key of each object is `folder` and `renamed(name)`. Returns false if the user
 * has declined.
 * @type {(kind: Kind, selection: Selected, bucket: string, folder: string, renamed: (name: string) => string) => Promise<boolean>}
 */
async function transfer(kind, selection, bucket, folder, renamed) {
  const isInside = (/** @type {string} */ name) => name.endsWith("/") && (folder + renamed(name)).startsWith(selection.folder + name);
  if (bucket === selection.bucket && selection.prefixes.some(isInside)) throw new Error("a folder cannot go into itself");
  const semantics = await semanticsOf(selection);
  if (kind === "move" && semantics === "modes") {
    throw new Error("this bucket enforces permissions, and the files would lose their owners, modes and ACLs. Use ozone fs -mv.");
  }
  const found = await listSelected(selection, false, true);
  if (found.length === 0) throw new Error("there is no such object");
  if (found.length > TRANSFERS_MAX) throw new Error(`select at most ${number(TRANSFERS_MAX)} objects, or use an S3 client`);
  const nameOf = (/** @type {Version} */ it) => renamed(it.key.slice(selection.folder.length));
  const known = await existing(bucket, folder, found.map(nameOf));
  const isTaken = (/** @type {Version} */ it) => !isFolder(it) && known.has(nameOf(it));
  const [taken, wanted] = [found.filter(isTaken), found.filter((it) => !isTaken(it))];
  if (taken[0]) {
    const example = `${bucket}/${folder}${nameOf(taken[0])}`;
    const fact = taken.length === 1 ? `${example} exists` : `${counted(taken.length, "target")} exist, such as ${example}`;
    if (wanted.every(isFolder)) throw new Error(`${fact}. Nothing is replaced; delete it first, or choose another name.`);
    if (!confirmed(`${fact}. Nothing is replaced. ${kind === "copy" ? "Copy" : "Move"} only the other objects?`)) return false;
  }
  const left = new Set(wanted);
  const keys = [...left].map((it) => it.key);
  const pathsOf = (/** @type {string} */ key) => ({
    from: `${selection.bucket}/${key}`,
    to: `${bucket}/${folder}${renamed(key.slice(selection.folder.length))}`,
  });
  const listed = new Map(wanted.filter(isFolder).map((it) => [it.key, it]));
  // A directory with children does not appear in a listing of objects.
  const mayBeUnlisted = (/** @type {string} */ key) =>
    semantics !== "objects" && selection.prefixes.some((it) => key.startsWith(selection.folder + it));
  const withSlash = new Set(found.map((it) => it.key).filter((key) => key.endsWith("/")));
  /** @type {Map<string, Promise<void>>} */
  const begun = new Map();
  // Folders are copied before their content, because copying the content first would create the directory without its metadata.
  const copyFoldersOf = async (/** @type {string} */ key, /** @type {Watch} */ watch) => {
    for (const { index } of key.matchAll(/\//g)) {
      const parent = key.slice(0, index + 1);
      const marker = listed.get(parent);
      const isNeeded = marker ? !known.has(nameOf(marker)) : mayBeUnlisted(parent);
      // An object with data may have a name that ends in a slash; it has a transfer of its own.
      if (!isNeeded || (!marker && withSlash.has(parent))) continue;
      const { from, to } = pathsOf(parent);
      const forget = (/** @type {unknown} */ error) => {
        begun.delete(parent);
        throw error;
      };
      if (!begun.has(parent)) begun.set(parent, copyFolder(from, to, Boolean(marker), watch).catch(forget));
      await begun.get(parent);
    }
  };
  addTransfers(
    [...left].map((it) => {
      const { from, to } = pathsOf(it.key);
      const step = mover(kind, from, to);
      const run = async (/** @type {Watch} */ watch) => {
        await copyFoldersOf(it.key, watch);
        if (left.has(it) && !isFolder(it)) await step(watch);
        left.delete(it);
        // A directory can be deleted only once it is empty, so the last transfer deletes the folders.
        if (kind === "move" && left.size === 0) await retried(() => deleteEmptied(selection, keys), watch);
      };
      return { name: `${from} → ${to}`, kind, bytes: it.bytes, run };
    }),
  );
  return true;
}

/** @param {string} path */
function checkParts(path) {
  if (path.split("/").some((part) => ["", ".", ".."].includes(part))) throw new Error("no part of the name may be empty, . or ..");
}

/** @type {(kind: Kind, selection: Selected) => Promise<boolean>} */
export async function transferSelected(kind, selection) {
  const [verb, here] = [kind === "copy" ? "Copy" : "Move", `${selection.bucket}/${selection.folder}`];
  const answer = await askText(`${verb} the selection`, "Target bucket and folder", here, verb);
  if (answer === undefined) return false;
  const path = answer.trim().replace(/^(s3:\/\/|\/)|\/$/g, "");
  checkParts(path);
  if (`${path}/` === here) throw new Error("choose another folder");
  const [, bucket = "", folder = ""] = `${path}/`.match(/^([^/]+)\/(.*)$/s) ?? [];
  return transfer(kind, selection, bucket, folder, (name) => name);
}

/**
 * Renames the only object or folder of a selection.
 * @type {(selection: Selected) => Promise<boolean>}
 */
export async function rename(selection) {
  const [old = ""] = [...selection.keys, ...selection.prefixes];
  const end = selection.prefixes.length > 0 ? "/" : "";
  const answer = await askText(`Rename ${old}`, "New name", old.slice(0, old.length - end.length), "Rename");
  const name = end ? answer?.trim().replace(/\/$/, "") : answer?.trim();
  if (name === undefined || name + end === old) return false;
  checkParts(name);
  return transfer("move", selection, selection.bucket, selection.folder, (it) => name + end + it.slice(old.length));
}
