// The page of a folder in an S3 bucket.

import { dataLink, trail } from "./data.js";
import { html } from "./dom.js";
import { pickers } from "./dropped.js";
import { bytes, date } from "./format.js";
import { listFolder } from "./listing.js";
import { isEverythingSelected, selectedNames, selectionBar, selectionColumn } from "./selection.js";
import { badge, button, card, empty, failed, form, heading, here, input, pager, search, switcher, table } from "./widgets.js";

/** @import { Entry } from "./listing.js" */

/**
 * What a form is about: the `key` or the `folder` that it names below `prefix`, or else the checked rows.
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
  const { entries, next } = await listFolder(bucket, prefix + filter, from, withDeleted);
  // An object whose name ends with a slash stands for its folder.
  const rows = entries.filter(({ name, isFolder }) => isFolder || !name.endsWith("/"));
  const pages = pager("page", from, next);
  if (rows.length === 0)
    return [empty(filter ? "No name begins like this." : "There are no objects here. Drop files on this page."), pages];

  const nameOf = (/** @type {Entry} */ row) => row.name.slice(prefix.length);
  const link = (/** @type {Entry} */ row) => {
    const href = dataLink(row.isFolder ? { bucket, prefix: row.name, ...(withDeleted && { deleted: "1" }) } : { bucket, key: row.name });
    return html("a", { href, class: "name" }, nameOf(row));
  };
  const actions = (/** @type {Entry} */ row) => {
    const values = { bucket, prefix, [row.isFolder ? "folder" : "key"]: nameOf(row) };
    return html("div", { class: "actions" }, button("Download", "downloadSelected", values), button("Delete", "deleteSelected", values));
  };
  /** @type {Column<Entry>[]} */
  const columns = [
    selectionColumn(nameOf),
    { title: "Name", cell: (row) => [link(row), row.isDeleted && [" ", badge("neutral", "Deleted")]] },
    { title: "Size", cell: (row) => row.bytes !== undefined && !row.isDeleted && bytes(row.bytes), isNumber: true },
    { title: "Modified", cell: (row) => date(row.modified), isNumber: true, isMinor: true },
    { title: "Actions", cell: (row) => !row.isDeleted && actions(row), isNumber: true, isMinor: true },
  ];
  const values = { bucket, prefix, filter };
  const forms = withDeleted
    ? [button("Delete old versions", "deleteNoncurrent", values), button("Delete all versions", "deleteVersions", values)]
    : [button("Download selected", "downloadSelected", values), button("Delete selected", "deleteSelected", values)];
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
    card("Objects", views, await listing(bucket, query).catch(failed("list the objects"))),
  ];
  return { title, content };
}
