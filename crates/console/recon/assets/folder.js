// The page of a folder in an S3 bucket.

import { dataLink, trail } from "./data.js";
import { html, oneLine } from "./dom.js";
import { pickers } from "./dropped.js";
import { bytes, date } from "./format.js";
import { listableFolders, listFolder, listSorted } from "./listing.js";
import { S3Error } from "./s3.js";
import { isEverythingSelected, selectedNames, selectionBar, selectionColumn } from "./selection.js";
import { badge, button, card, empty, failed, form, heading, here, input, pager, search, switcher, table } from "./widgets.js";

/** @import { Entry } from "./listing.js" */

/**
 * The ascending order of each column that can be sorted.
 * @type {Record<string, (a: Entry, b: Entry) => number>}
 */
const ORDERS = {
  Name: (a, b) => (a.name < b.name ? -1 : 1),
  Size: (a, b) => (a.bytes ?? 0) - (b.bytes ?? 0),
  Modified: (a, b) => (Date.parse(a.modified ?? "") || 0) - (Date.parse(b.modified ?? "") || 0),
};

/**
 * The header of a sortable column. The parameter `sort` is its title, after a minus sign for descending order. Sizes and times start descending.
 * @type {(title: string, sort: string) => Pick<Column<Entry>, "title" | "header" | "direction">}
 */
function sortable(title, sort) {
  const direction = sort === title ? "ascending" : sort === `-${title}` && "descending";
  const next = (direction ? direction === "ascending" : title !== "Name") ? `-${title}` : title;
  return { title, direction, header: html("a", { href: here({ sort: next === "Name" ? "" : next, page: "" }) }, title) };
}

/**
 * Explains a failed listing. After a denial it offers the folders that the user may list, because a user who was granted a folder cannot
 * list the path to it, and may not know its name.
 * @type {(bucket: string, prefix: string, error: unknown) => Promise<Content>}
 */
async function unlisted(bucket, prefix, error) {
  const failure = failed("list the objects")(error);
  if (error instanceof RangeError) return [failure, html("a", { href: here({ sort: "", page: "" }) }, "List by name")];
  const isDenied = error instanceof S3Error && error.code === "AccessDenied";
  const paths = isDenied ? (await listableFolders(bucket).catch(() => [])).filter((it) => it.startsWith(prefix) && it !== prefix) : [];
  if (paths.length === 0) return failure;
  const link = (/** @type {string} */ path) => {
    const folder = path.replace(/[^/]*$/, "");
    const href = dataLink({ bucket, prefix: folder, ...(path !== folder && { filter: path.slice(folder.length) }) });
    return html("a", { href, class: "name" }, oneLine(path.slice(prefix.length)), path !== folder && "…");
  };
  return [
    html("p", { class: "muted line" }, "You may open only these folders here."),
    table("Folders", [{ title: "Name", cell: link }], paths),
  ];
}

/**
 * The selection that a form applies to: the `key` or the `folder` that it names below `prefix`, or else the checked rows.
 * @type {(values: Record<string, string>) => Selected}
 */
export function selectionOf({ bucket = "", prefix = "", filter = "", key, folder }) {
  const place = { bucket, folder: prefix };
  if (key !== undefined) return { ...place, keys: [key], prefixes: [] };
  if (folder !== undefined) return { ...place, keys: [], prefixes: [folder] };
  if (isEverythingSelected()) return { ...place, keys: [], prefixes: [filter] };
  const names = selectedNames();
  return { ...place, keys: names.filter((it) => !it.endsWith("/")), prefixes: names.filter((it) => it.endsWith("/")) };
}

/** @type {(bucket: string, query: URLSearchParams) => Promise<Content>} */
async function listing(bucket, query) {
  const [prefix, filter, from] = [query.get("prefix") ?? "", query.get("filter") ?? "", query.get("page")];
  const withDeleted = query.has("deleted");
  const sort = query.get("sort") ?? "Name";
  const [order, sign] = [sort !== "Name" && ORDERS[sort.replace(/^-/, "")], sort.startsWith("-") ? -1 : 1];
  const { entries, next } = await (order
    ? listSorted(bucket, prefix + filter, from, withDeleted, (a, b) => sign * order(a, b))
    : listFolder(bucket, prefix + filter, from, withDeleted));
  // An object whose name ends with a slash stands for its folder.
  const rows = entries.filter(({ name, isFolder }) => isFolder || !name.endsWith("/"));
  const pages = pager("page", from, next);
  if (rows.length === 0)
    return [empty(filter ? "No name begins like this." : "There are no objects here. Drop files on this page."), pages];

  const nameOf = (/** @type {Entry} */ row) => row.name.slice(prefix.length);
  const link = (/** @type {Entry} */ row) => {
    const href = dataLink(row.isFolder ? { bucket, prefix: row.name, ...(withDeleted && { deleted: "1" }) } : { bucket, key: row.name });
    return html("a", { href, class: "name" }, oneLine(nameOf(row)));
  };
  const actions = (/** @type {Entry} */ row) => {
    const values = { bucket, prefix, [row.isFolder ? "folder" : "key"]: nameOf(row) };
    // With deleted objects, a listing does not tell whether a folder has any current ones.
    const buttons =
      withDeleted && (row.isFolder || row.isDeleted)
        ? [button("Restore", "restoreDeleted", values)]
        : [button("Download", "downloadSelected", values), button("Rename", "rename", values), button("Delete", "deleteSelected", values)];
    return html("div", { class: "actions" }, buttons);
  };
  /** @type {Column<Entry>[]} */
  const columns = [
    selectionColumn(nameOf),
    { ...sortable("Name", sort), cell: (row) => [link(row), row.isDeleted && [" ", badge("neutral", "Deleted")]] },
    { ...sortable("Size", sort), cell: (row) => row.bytes !== undefined && !row.isDeleted && bytes(row.bytes), isNumber: true },
    { ...sortable("Modified", sort), cell: (row) => date(row.modified), isNumber: true, isMinor: true },
    { title: "Actions", cell: actions, isNumber: true, isMinor: true },
  ];
  const values = { bucket, prefix, filter };
  const forms = withDeleted
    ? [
        button("Restore deleted", "restoreDeleted", values),
        button("Delete old versions", "deleteNoncurrent", values),
        button("Delete all versions", "deleteVersions", values),
      ]
    : [
        button("Download selected", "downloadSelected", values),
        button("Move selected", "moveSelected", values),
        button("Copy selected", "copySelected", values),
        button("Delete selected", "deleteSelected", values),
      ];
  return [selectionBar(Boolean(from || next), ...forms), table("Objects", columns, rows), pages];
}

/** @type {(bucket: string, query: URLSearchParams) => Promise<Page>} */
export async function folderPage(bucket, query) {
  const [prefix, withDeleted] = [query.get("prefix") ?? "", query.has("deleted")];
  const views = switcher("Objects to show", [
    { text: "Current", href: here({ deleted: "", page: "" }), isCurrent: !withDeleted },
    { text: "With deleted", href: here({ deleted: "1", page: "" }), isCurrent: withDeleted },
  ]);
  const create = form("createFolder", { bucket, prefix }, input("name", "Name of a new folder"), html("button", {}, "Create folder"));
  const title = prefix.split("/").at(-2) || bucket;
  const content = [
    prefix
      ? trail(bucket, prefix.replace(/[^/]*\/$/, ""), withDeleted)
      : html("p", { class: "trail" }, html("a", { href: "#/data" }, "Buckets"), " / "),
    heading(
      title,
      html("a", { href: dataLink({ bucket, settings: "1" }), class: "aside" }, "Bucket settings"),
      search("filter", "Name begins with", query),
    ),
    html("div", { class: "heading" }, pickers(bucket, prefix), create),
    card("Objects", views, await listing(bucket, query).catch((error) => unlisted(bucket, prefix, error))),
  ];
  return { title, content };
}
