// Listings of objects and versions: one page of a folder, or everything below a prefix.

import { number } from "./format.js";
import { children, decoded, field, retried, xml } from "./s3.js";

export const ENTRIES_PER_PAGE = 100;
/** The most objects that the page lists, which bounds its memory. */
const LISTED_MAX = 200_000;
/** The largest folder that can be sorted. S3 lists only by name, so any other order needs the whole folder for each page. */
const SORTED_MAX = 20_000;

/** @typedef {{key: string, bytes: number, modified: string, etag: string, versionId: string, isLatest: boolean, isMarker: boolean}} Version */
/** @typedef {{name: string, isFolder?: boolean, isDeleted?: boolean, bytes?: number, modified?: string}} Entry */

/** @type {(root: Element | undefined) => Version[]} */
function versionsIn(root) {
  return children(root, "Contents", "Version", "DeleteMarker").map((row) => ({
    key: decoded(row, "Key"),
    bytes: Number(field(row, "Size")),
    modified: field(row, "LastModified"),
    etag: field(row, "ETag"),
    versionId: field(row, "VersionId"),
    isLatest: field(row, "IsLatest") !== "false",
    isMarker: row.localName === "DeleteMarker",
  }));
}

/**
 * Fetches one page of a listing. `next` has the parameters of the following page, if there is one.
 * @type {(bucket: string, withVersions: boolean, query: Record<string, string>) => Promise<{folders: string[], versions: Version[], next?: Record<string, string>}>}
 */
export async function listPage(bucket, withVersions, query) {
  const root = await xml("GET", bucket, { ...query, "encoding-type": "url", ...(withVersions ? { versions: "" } : { "list-type": "2" }) });
  const markers = withVersions
    ? { "key-marker": decoded(root, "NextKeyMarker"), "version-id-marker": field(root, "NextVersionIdMarker") }
    : { "continuation-token": field(root, "NextContinuationToken") };
  return {
    folders: children(root, "CommonPrefixes").map((row) => decoded(row, "Prefix")),
    versions: versionsIn(root),
    next: field(root, "IsTruncated") === "true" ? Object.fromEntries(Object.entries(markers).filter(([, value]) => value)) : undefined,
  };
}

/** @type {(bucket: string, prefix: string, from: string | null, withDeleted: boolean, count?: number) => Promise<{entries: Entry[], next: string | null}>} */
export async function listFolder(bucket, prefix, from, withDeleted, count = ENTRIES_PER_PAGE) {
  const marker = withDeleted ? "key-marker" : "continuation-token";
  const query = { prefix, delimiter: "/", "max-keys": String(count) };
  const { folders, versions, next } = await listPage(bucket, withDeleted, from ? { ...query, [marker]: from } : query);
  const objects = versions
    .filter((it) => it.isLatest)
    .map(({ key, bytes, modified, isMarker }) => ({ name: key, bytes, modified, isDeleted: isMarker }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  return { entries: [...folders.map((name) => ({ name, isFolder: true })), ...objects], next: next?.[marker] ?? null };
}

/**
 * One page of a folder in this order, with the folders first. `from` is the number of the entries before it.
 * @type {(...place: [string, string, string | null, boolean, compare: (a: Entry, b: Entry) => number]) => ReturnType<typeof listFolder>}
 */
export async function listSorted(bucket, prefix, from, withDeleted, compare) {
  /** @type {Entry[]} */
  const all = [];
  /** @type {string | null} */
  let position = null;
  do {
    const { entries, next } = await listFolder(bucket, prefix, position, withDeleted, 1000);
    all.push(...entries);
    position = next;
    if (all.length > SORTED_MAX) throw new RangeError(`only ${number(SORTED_MAX)} names can be sorted; narrow them with Find`);
  } while (position);
  all.sort((a, b) => Number(b.isFolder ?? false) - Number(a.isFolder ?? false) || compare(a, b));
  const start = Math.max(Math.floor(Number(from)) || 0, 0);
  const end = start + ENTRIES_PER_PAGE;
  return { entries: all.slice(start, end), next: end < all.length ? String(end) : null };
}

/**
 * The folders that the visitor may list, in a bucket that they may not list as a whole.
 * @type {(bucket: string) => Promise<string[]>}
 */
export async function listableFolders(bucket) {
  const rows = children(children(await xml("GET", "", { "x-ozonide-shared": "", "x-ozonide-folders": bucket }), "Buckets")[0], "Bucket");
  const paths = rows.map((row) => decoded(row, "Name"));
  return paths.filter((it) => it.startsWith(`${bucket}/`)).map((it) => it.slice(bucket.length + 1));
}

/**
 * The selected objects, or all their versions and delete markers. The folder that holds them is not among them.
 * @type {(selection: Selected, withVersions: boolean, retries?: boolean) => Promise<Version[]>}
 */
export async function listSelected({ bucket, folder, keys, prefixes }, withVersions, retries) {
  /** @type {Version[]} */
  const found = [];
  /** @type {(name: string, isKey: boolean) => Promise<void>} */
  async function add(name, isKey) {
    const prefix = folder + name;
    const query = { prefix, "max-keys": isKey && !withVersions ? "1" : "1000" };
    /** @type {Record<string, string> | undefined} */
    let position = {};
    while (position) {
      /** @type {() => ReturnType<typeof listPage>} */
      const list = () => listPage(bucket, withVersions, { ...query, ...position });
      const { versions, next } = await (retries ? retried(list) : list());
      found.push(...versions.filter(({ key }) => (isKey ? key === prefix : key !== folder)));
      if (found.length > LISTED_MAX) throw new Error(`there are more than ${number(LISTED_MAX)} objects; select less, or use an S3 client`);
      // A key sorts before all others with it as their prefix, so its listing can end once it is past the key.
      position = isKey && (!withVersions || next?.["key-marker"] !== prefix) ? undefined : next;
    }
  }
  const searches = [...keys.map((name) => () => add(name, true)), ...prefixes.map((name) => () => add(name, false))];
  const work = async () => {
    for (let search = searches.pop(); search; search = searches.pop()) await search();
  };
  await Promise.all([work(), work(), work(), work()]).finally(() => searches.splice(0));
  return found;
}
