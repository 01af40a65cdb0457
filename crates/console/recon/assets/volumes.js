// All volumes, buckets and folders: what takes the space, who may read it, snapshots and block volumes.

import { dataLink } from "./data.js";
import { html } from "./dom.js";
import { bytes, counted, date, number, percent } from "./format.js";
import { fileContent, openFile } from "./object.js";
import { get } from "./server.js";
import { swatch, treemap } from "./treemap.js";
import { rank, senderLink, verdict } from "./verdicts.js";
import {
  badge,
  button,
  card,
  empty,
  failed,
  form,
  heading,
  here,
  input,
  list,
  meter,
  pager,
  prose,
  switcher,
  table,
  tile,
} from "./widgets.js";

const LAYOUTS = new Map([
  ["FILE_SYSTEM_OPTIMIZED", "File system"],
  ["OBJECT_STORE", "Object store"],
  ["LEGACY", "Legacy"],
]);

/**
 * @param {string} path Of a folder, with a slash at both ends.
 * @param {string} [view]
 */
export function volumesLink(path, view) {
  return `#/volumes?${new URLSearchParams(view ? { path, view } : { path })}`;
}

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function volumesPage(query) {
  const path = (query.get("path") ?? "").replace(/^\/?/, "/").replace(/\/?$/, "/");
  // A path that was typed without a final slash may name a file.
  const [, folder, name] = (query.get("path") ?? "").match(/^(\/?[^/]+\/[^/]+\/(?:.*\/)?)([^/]+)$/s) ?? [];
  if (folder && name && !query.has("file") && !query.has("view") && (await openFile(path.slice(0, -1)).catch(() => null))) {
    return volumesPage(new URLSearchParams({ path: folder, file: name }));
  }
  const [parts, file] = [path.split("/").slice(1, -1), query.get("file")];
  const views = [
    { text: "Space", name: "", render: space, applies: true },
    { text: "Who may read", name: "readers", render: readers, applies: parts.length >= 1 },
    { text: "Snapshots", name: "snapshots", render: snapshots, applies: parts.length >= 2 && parts[2] !== ".snapshot" },
    { text: "Block volumes", name: "disks", render: blockVolumes, applies: parts.length === 2 },
  ].filter((view) => view.applies);
  const view = views.find(({ name }) => name === (query.get("view") ?? "")) ?? { name: "", render: space };
  const choices = views.map(({ text, name }) => ({ text, href: volumesLink(path, name), isCurrent: name === view.name }));
  const trail = (file ? [...parts, file] : parts).map((_, depth) => [
    html(
      "a",
      {
        href: volumesLink(
          `/${parts
            .slice(0, depth)
            .map((part) => `${part}/`)
            .join("")}`,
        ),
      },
      depth ? parts[depth - 1] || "(empty)" : "Volumes",
    ),
    " / ",
  ]);
  const [volume, bucket, first, snapshot, ...below] = parts;
  const restore = (/** @type {string} */ name) =>
    first === ".snapshot" &&
    snapshot !== undefined &&
    button("Restore", "restoreSnapshot", { path: `/${volume}/${bucket}/`, name: snapshot, folder: [...below, name].join("/") });
  if (file) {
    return { title: file, content: [html("p", { class: "trail" }, trail), heading(file, restore(file)), await fileContent(path + file)] };
  }
  const title = parts.length > 0 ? parts.at(-1) || "(empty)" : "Volumes";
  const content = [
    parts.length > 0 && html("p", { class: "trail" }, trail),
    heading(title, restore(""), views.length > 1 && switcher("View", choices)),
    await view.render(path, query),
  ];
  return { title, content };
}

/** @type {(used: number, limit: number) => Element} */
function quotaMeter(used, limit) {
  return meter(
    { capacityBytes: limit, usedBytes: used, remainingBytes: Math.max(limit - used, 0) },
    `${percent(used / (limit || 1))} of the quota`,
  );
}

/** @type {(folder: Folder, isBucket: boolean) => Content} */
function tiles({ totals, quota, bucket }, isBucket) {
  const unit = isBucket ? "name" : "bucket";
  return [
    totals && tile("Size", bytes(totals.bytes), `${bytes(totals.replicatedBytes)} with replicas`),
    totals && tile("Keys", number(totals.files), `and ${counted(totals.directories, "folder")}`),
    quota &&
      tile(
        "Quota",
        quota.bytes === null ? "Unlimited" : bytes(quota.bytes),
        quota.bytes !== null && quotaMeter(quota.usedBytes, quota.bytes),
        `${bytes(quota.usedBytes)} used, with replicas and versions`,
        quota.names !== null && `${number(quota.usedNames)} of ${counted(quota.names, unit)}`,
      ),
    isBucket &&
      bucket &&
      tile(
        "Bucket",
        bucket.source ? "Link" : (LAYOUTS.get(bucket.layout ?? "") ?? ""),
        bucket.source && ["to ", html("a", { href: volumesLink(`${bucket.source}/`) }, bucket.source)],
        [bucket.owner && `Owned by ${bucket.owner}`, bucket.replication].filter(Boolean).join(", "),
        bucket.pendingDeletionBytes ? `${bytes(bucket.pendingDeletionBytes)} deleted, but in snapshots or not yet purged` : null,
      ),
  ];
}

/** @type {(path: string, query: URLSearchParams) => Promise<Content>} */
async function space(path, query) {
  const [order, page] = [query.get("order") ?? "", query.get("page") ?? ""];
  /** @type {Folder} */
  const folder = await get(`volumes?${new URLSearchParams({ path, order, page })}`);
  const { entries, totals } = folder;
  const [volume, bucket = "", ...below] = path.split("/").slice(1, -1);
  const [prefix, inS3] = [below.map((part) => `${part}/`).join(""), volume === folder.s3Volume && bucket !== ""];
  const kind = bucket ? "Name" : volume ? "Bucket" : "Volume";
  const href = (/** @type {FolderEntry} */ { name, isFile }) =>
    isFile ? `#/volumes?${new URLSearchParams({ path, file: name })}` : volumesLink(`${path}${name}/`);
  const label = (/** @type {FolderEntry} */ { name, isFile }) => (bucket && !isFile ? `${name}/` : name);
  const hasMap = totals !== undefined && totals.bytes > 0;
  /** @type {Column<FolderEntry>[]} */
  const columns = [
    {
      title: kind,
      cell: (row) =>
        html(
          "div",
          { class: "entry" },
          hasMap && swatch(entries.indexOf(row)),
          html("a", { href: href(row), class: "name" }, label(row)),
          row.properties?.source && badge("neutral", "Link"),
        ),
    },
    { title: "Size", cell: (row) => (row.totals ? bytes(row.totals.bytes) : "–"), isNumber: true },
  ];
  if (hasMap)
    columns.push({ title: "Share", isMinor: true, cell: (row) => percent((row.totals?.bytes ?? 0) / totals.bytes), isNumber: true });
  if (totals) columns.push({ title: "Keys", cell: (row) => (row.isFile ? "" : number(row.totals?.files ?? 0)), isNumber: true });
  if (!bucket) {
    columns.push(
      { title: "Quota", cell: quotaOf, isNumber: true },
      { title: "Owner", isMinor: true, cell: (row) => row.properties?.owner },
    );
  }
  const items = entries.map((row, color) => ({ name: label(row), size: row.totals?.bytes ?? 0, href: href(row), color }));
  const rest = { name: "Everything else", size: items.reduce((left, item) => left - item.size, totals?.bytes ?? 0) };
  const orders = switcher("Order", [
    { text: "Largest", href: here({ order: "", page: "" }), isCurrent: order !== "name" },
    { text: "By name", href: here({ order: "name", page: "" }), isCurrent: order === "name" },
  ]);
  const none = bucket ? "There are no keys here." : `There are none. Create one with \`ozone sh ${kind.toLowerCase()} create\`.`;
  const isSample = totals && order !== "name" && (folder.next || page);
  const notes = [
    totals && "Sizes are those of current keys, without replicas.",
    isSample && "Each page shows the largest of 10,000 entries.",
    folder.isPartial && "Buckets that you may not list are left out.",
    `Shown with the permissions of ${folder.user}.`,
  ];
  const listing = html("div", {}, table("Entries", columns, entries), pager("page", page, folder.next));
  return [
    folder.sizesError && html("p", { class: "notice neutral" }, `Sizes of folders are not available: ${folder.sizesError}`),
    (totals || folder.bucket) && html("div", { class: "tiles" }, tiles(folder, bucket !== "" && below.length === 0)),
    card(
      totals ? "What takes the space" : "Contents",
      totals && orders,
      entries.length === 0 ? empty(none) : hasMap ? html("div", { class: "beside" }, treemap([...items, rest]), listing) : listing,
      html(
        "p",
        { class: "muted legend" },
        notes.filter(Boolean).join(" "),
        inS3 && [" ", html("a", { href: dataLink({ bucket, prefix }) }, "Upload and download")],
      ),
    ),
  ];
}

/** @param {FolderEntry} row */
function quotaOf({ properties }) {
  const { quotaBytes = null, chargedBytes } = properties ?? {};
  if (quotaBytes === null) return "–";
  return chargedBytes === undefined ? bytes(quotaBytes) : `${percent(chargedBytes / (quotaBytes || 1))} of ${bytes(quotaBytes)}`;
}

/** @type {(path: string) => Promise<Content>} */
async function readers(path) {
  /** @type {{native: Readers, s3: Readers | null}} */
  const { native, s3 } = await get(`readers?${new URLSearchParams({ path })}`);
  /** @type {(name: string, found: Readers, who: (row: Reader) => Content) => Content} */
  const show = (name, { error, readers = [] }, who) => {
    if (error) return failed("find the readers")(error);
    const rows = [...readers].sort((a, b) => rank(a) - rank(b));
    /** @type {Column<Reader>[]} */
    const columns = [
      { title: "Who", cell: who },
      { title: "Reading", cell: (row) => verdict(row.verdict) },
      { title: "Why", cell: (row) => html("span", { class: "reason" }, prose(row.reason)), isMinor: true },
    ];
    return rows.length > 0 ? table(name, columns, rows) : empty("No user has access.");
  };
  const legend = (/** @type {string} */ text) => html("p", { class: "muted legend" }, text);
  const isOpen = native.readers?.some((row) => row.reason.startsWith("ACLs are not checked"));
  return [
    s3 &&
      card(
        "Through S3",
        null,
        s3.isOpen
          ? html("p", {}, prose("Anybody who reaches the gateway: it verifies no access keys without `ozonide.s3.access.control`."))
          : [
              show("S3 users", s3, (row) => senderLink(row, s3.path ?? "")),
              s3.isSampled && legend("Only the first objects were examined. The ACLs and tags of the others can differ."),
              s3.omitted ? legend(`${counted(s3.omitted, "further user")} not examined.`) : null,
            ],
      ),
    card(
      "Through Ozone's clients",
      null,
      isOpen
        ? html("p", {}, `Any user who reaches the Ozone Manager, unless a policy denies it. ${native.readers?.[0]?.reason}.`)
        : [
            show("Users and groups", native, (row) => (row.who === "world:" ? "Every user" : row.who.replace(":", " "))),
            native.path && legend(`For ${native.path}. The keys below it have ACLs of their own.`),
          ],
    ),
  ];
}

/** @type {(path: string, query: URLSearchParams) => Promise<Content>} */
async function snapshots(path, query) {
  /** @type {Snapshot[]} */
  const rows = await get(`snapshots?${new URLSearchParams({ path })}`);
  const [, volume, bucket, ...below] = path.split("/");
  const folder = below.join("/");
  const actions = (/** @type {Snapshot} */ { name }) => {
    return html(
      "div",
      { class: "actions" },
      button("Restore", "restoreSnapshot", { path, name, folder }),
      button("Delete", "deleteSnapshot", { path, name }, `Delete the snapshot ${name} of /${volume}/${bucket}? This cannot be undone.`),
    );
  };
  /** @type {Column<Snapshot>[]} */
  const columns = [
    {
      title: "Snapshot",
      cell: ({ name }) => html("a", { href: volumesLink(`/${volume}/${bucket}/.snapshot/${name}/${folder}`), class: "name" }, name),
      order: (row) => row.name,
    },
    { title: "Created", isMinor: true, cell: (row) => date(row.createdMs), order: (row) => row.createdMs },
    { title: "Size", isMinor: true, cell: (row) => bytes(row.bytes), order: (row) => row.bytes, isNumber: true },
    {
      title: "Deleting it frees",
      isMinor: true,
      cell: (row) => bytes(row.exclusiveBytes),
      order: (row) => row.exclusiveBytes,
      isNumber: true,
    },
    { title: "Actions", cell: actions, isNumber: true },
  ];
  const create = form(
    "createSnapshot",
    { path },
    input("name", "Name (optional)", false),
    html("button", { class: "primary" }, "Take snapshot"),
  );
  const scope = html("p", { class: "muted legend" }, `A snapshot covers the whole bucket. Restore puts back ${folder || "all its keys"}.`);
  return card(`Snapshots of ${bucket}`, create, list("snapshots", columns, rows, query, "Created"), scope);
}

/** @type {(path: string) => Promise<Content>} */
async function blockVolumes(path) {
  /** @type {{disks: BlockVolume[], omitted: number}} */
  const { disks, omitted } = await get(`block-volumes?${new URLSearchParams({ path })}`);
  /** @type {(title: string, of: "bytes" | "allocatedBytes" | "storedBytes") => Column<BlockVolume>} */
  const size = (title, of) => ({ title, cell: (row) => (row.error ? "–" : bytes(row[of])), isNumber: true });
  /** @type {Column<BlockVolume>[]} */
  const columns = [
    { title: "Name", cell: (row) => [row.name, row.parent && html("span", { class: "muted" }, ` clone of ${row.parent}`)] },
    {
      title: "State",
      cell: (row) =>
        row.error
          ? html("span", { class: "error reason" }, row.error)
          : badge(row.isInUse ? "ok" : "neutral", row.isInUse ? "In use" : "Idle"),
    },
    { title: "Snapshots", isMinor: true, cell: (row) => html("span", { class: "reason" }, row.snapshots?.join(", ") || "–") },
    size("Size", "bytes"),
    size("Allocated", "allocatedBytes"),
    size("Stored", "storedBytes"),
  ];
  return card(
    "Block volumes",
    null,
    disks.length > 0
      ? table("Block volumes", columns, disks)
      : empty(`There are none. Create one with \`ozone disk create ${path}NAME --size 10GB\`.`),
    omitted > 0 && html("p", { class: "muted legend" }, prose(`\`ozone disk list\` shows ${number(omitted)} more.`)),
  );
}
