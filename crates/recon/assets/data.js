// The pages of S3 buckets, folders and objects. Their forms are handled in changes.js.

import { settings } from "./bucket.js";
import { html } from "./dom.js";
import { bytes, date } from "./format.js";
import { children, decoded, field, request, user, xml } from "./s3.js";
import { badge, button, card, empty, failed, form, heading, here, pager, prose, search, switcher, table, tile } from "./widgets.js";

const ENTRIES_PER_PAGE = "100";
const TEXT_PREVIEW_BYTES = 64 * 1024;
const IMAGE_PREVIEW_BYTES = 16 * 2 ** 20;
/** SVG can hold scripts, so it is shown as text. */
const IMAGE = /^image\/(png|jpeg|gif|webp|avif)$/;
const TEXT = /^text\/|json|xml|yaml|javascript/;
/** Many clients store objects without a type. */
const UNTYPED = /^$|\/octet-stream$/;
const TEXT_EXTENSION = /^(txt|log|csv|tsv|md|json|xml|ya?ml)$/;

/** @typedef {{name: string, isFolder?: boolean, isDeleted?: boolean, size?: string, modified?: string}} Entry */

let imageUrl = "";

/** @param {Record<string, string>} query */
export function dataLink(query) {
  return `#/data?${new URLSearchParams(query)}`;
}

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function dataPage(query) {
  URL.revokeObjectURL(imageUrl);
  const [bucket, key] = [query.get("bucket"), query.get("key")];
  const page =
    user() &&
    (await (!bucket
      ? bucketsPage()
      : key
        ? objectPage(bucket, key)
        : query.has("settings")
          ? settingsPage(bucket)
          : folderPage(bucket, query)));
  // The session may have ended meanwhile.
  return page && user() ? page : loginPage();
}

/** @returns {Page} */
export function loginPage(title = "Log in to browse data") {
  const fields = form(
    "logIn",
    {},
    html(
      "p",
      {},
      prose(
        "Use an S3 access key, such as one from `ozone admin user add`. Without security and access control, any name and secret work.",
      ),
    ),
    html("label", { for: "access-key" }, "Access key"),
    html("input", { id: "access-key", name: "accessKey", autocomplete: "username", autocapitalize: "none", required: "" }),
    html("label", { for: "secret" }, "Secret"),
    html("input", { id: "secret", name: "secret", type: "password", autocomplete: "current-password", required: "" }),
    html("button", { class: "primary" }, "Log in"),
  );
  return { title: "Log in", content: html("div", { class: "card login" }, html("h1", {}, title), fields) };
}

/** @returns {Promise<Page>} */
async function bucketsPage() {
  /** @type {Column<Element>[]} */
  const columns = [
    { title: "Bucket", cell: (row) => html("a", { href: dataLink({ bucket: field(row, "Name") }), class: "name" }, field(row, "Name")) },
    { title: "Created", cell: (row) => date(field(row, "CreationDate")), isNumber: true },
  ];
  const buckets = await xml("GET", "").then((root) => {
    const rows = children(children(root, "Buckets")[0], "Bucket");
    return rows.length > 0
      ? table("Buckets", columns, rows)
      : empty("You have no buckets yet. Create one, or find another user's by its name.");
  }, failed("list the buckets"));
  const name = html("input", { name: "bucket", "aria-label": "Name of a new bucket", placeholder: "Name of a new bucket", required: "" });
  const create = form("createBucket", {}, name, html("button", { class: "primary" }, "Create"));
  const content = [heading("Data", search("bucket", "Bucket name", new URLSearchParams())), card(`Buckets of ${user()}`, create, buckets)];
  return { title: "Data", content };
}

/**
 * The links from the list of buckets down to the folder `prefix`.
 * @type {(bucket: string, prefix: string) => Element}
 */
function trail(bucket, prefix) {
  const folders = [...prefix.matchAll(/[^/]*\//g)].map((match) =>
    html("a", { href: dataLink({ bucket, prefix: prefix.slice(0, match.index + match[0].length) }) }, match[0].slice(0, -1) || "(empty)"),
  );
  const links = [html("a", { href: "#/data" }, "Buckets"), html("a", { href: dataLink({ bucket }) }, bucket), ...folders];
  return html(
    "p",
    { class: "trail" },
    links.map((link) => [link, " / "]),
  );
}

/** @type {(bucket: string, prefix: string, from: string | null, withDeleted: boolean) => Promise<{entries: Entry[], next: string}>} */
async function listFolder(bucket, prefix, from, withDeleted) {
  const [kind, marker] = withDeleted ? ["versions", "key-marker"] : ["list-type", "continuation-token"];
  const query = { prefix, delimiter: "/", "encoding-type": "url", "max-keys": ENTRIES_PER_PAGE, [kind]: withDeleted ? "" : "2" };
  const root = await xml("GET", bucket, from ? { ...query, [marker]: from } : query);
  const folders = children(root, "CommonPrefixes").map((row) => ({ name: decoded(row, "Prefix"), isFolder: true }));
  const objects = children(root, "Contents", "Version", "DeleteMarker")
    .filter((row) => field(row, "IsLatest") !== "false")
    .map((row) => ({
      name: decoded(row, "Key"),
      size: field(row, "Size"),
      modified: field(row, "LastModified"),
      isDeleted: row.localName === "DeleteMarker",
    }));
  objects.sort((a, b) => (a.name < b.name ? -1 : 1));
  const next = withDeleted ? decoded(root, "NextKeyMarker") : field(root, "NextContinuationToken");
  return { entries: [...folders, ...objects], next: field(root, "IsTruncated") === "true" ? next : "" };
}

/** @type {(bucket: string) => Promise<Page>} */
async function settingsPage(bucket) {
  const title = `Settings of ${bucket}`;
  return { title, content: [trail(bucket, ""), heading(title), await settings(bucket)] };
}

/** @type {(path: string) => Element} */
function deleteButton(path) {
  return button("Delete", "deleteObject", { path }, `Delete ${path}? Without versioning, this cannot be undone.`);
}

/** @type {(bucket: string, query: URLSearchParams) => Promise<Page>} */
async function folderPage(bucket, query) {
  const [prefix, from, withDeleted] = [query.get("prefix") ?? "", query.get("page"), query.has("deleted")];
  const wanted = prefix + (query.get("filter") ?? "");
  const link = (/** @type {Entry} */ { name, isFolder }) =>
    html("a", { href: dataLink({ bucket, [isFolder ? "prefix" : "key"]: name }), class: "name" }, name.slice(prefix.length));
  /** @type {Column<Entry>[]} */
  const columns = [
    { title: "Name", cell: (row) => [link(row), row.isDeleted && [" ", badge("neutral", "Deleted")]] },
    { title: "Size", cell: (row) => row.size && bytes(Number(row.size)), isNumber: true },
    { title: "Modified", cell: (row) => date(row.modified), isNumber: true, isMinor: true },
    {
      title: "Actions",
      cell: (row) => !row.isFolder && !row.isDeleted && html("div", { class: "actions" }, deleteButton(`${bucket}/${row.name}`)),
      isNumber: true,
    },
  ];
  const listing = await listFolder(bucket, wanted, from, withDeleted).then(({ entries, next }) => {
    const rows = entries.filter((entry) => entry.name !== prefix);
    const none = wanted === prefix ? "There are no objects here." : "No name begins like this.";
    return [rows.length > 0 ? table("Objects", columns, rows) : empty(none), pager("page", from, next)];
  }, failed("list the objects"));
  const views = switcher("Objects to show", [
    { text: "Current", href: here({ deleted: "", page: "" }), isCurrent: !withDeleted },
    { text: "With deleted", href: here({ deleted: "1", page: "" }), isCurrent: withDeleted },
  ]);
  const files = html("input", { type: "file", name: "files", multiple: "", required: "", "aria-label": "Files to upload" });
  const title = prefix.split("/").at(-2) || bucket;
  const content = [
    prefix ? trail(bucket, prefix.replace(/[^/]*\/$/, "")) : html("p", { class: "trail" }, html("a", { href: "#/data" }, "Buckets"), " / "),
    heading(
      title,
      html("a", { href: dataLink({ bucket, settings: "1" }), class: "aside" }, "Bucket settings"),
      search("filter", "Name begins with", query),
    ),
    card("Upload", form("upload", { bucket, prefix }, files, html("button", { class: "primary" }, "Upload"))),
    card("Objects", views, listing),
  ];
  return { title, content };
}

/** @type {(path: string, storedType: string, size: number) => Promise<Content>} */
async function preview(path, storedType, size) {
  const extension = path.match(/\.(\w+)$/)?.[1]?.toLowerCase() ?? "";
  const guessed = TEXT_EXTENSION.test(extension) ? "text/plain" : `image/${extension.replace("jpg", "jpeg")}`;
  const type = UNTYPED.test(storedType) && (TEXT_EXTENSION.test(extension) || IMAGE.test(guessed)) ? guessed : storedType;
  if (size === 0) return empty("The object is empty.");
  if (IMAGE.test(type) && size <= IMAGE_PREVIEW_BYTES) {
    const { response } = await request("GET", path, {}, { isData: true });
    imageUrl = URL.createObjectURL(new Blob([response], { type }));
    return html("img", { class: "preview", src: imageUrl, alt: "Preview of the object" });
  }
  if (!TEXT.test(type)) return empty("There is a preview only for text and for images of up to 16 MiB.");
  const { response } = await request("GET", path, {}, { isData: true, headers: { Range: `bytes=0-${TEXT_PREVIEW_BYTES - 1}` } });
  const text = html("pre", { class: "preview", tabindex: 0, role: "group", "aria-label": "Text of the object" }, await response.text());
  return [text, size > TEXT_PREVIEW_BYTES && html("p", { class: "muted legend" }, `These are the first ${bytes(TEXT_PREVIEW_BYTES)}.`)];
}

/** @type {(bucket: string, key: string) => Promise<Content>} */
async function versions(bucket, key) {
  const root = await xml("GET", bucket, { versions: "", prefix: key, "encoding-type": "url", "max-keys": ENTRIES_PER_PAGE });
  const rows = children(root, "Version", "DeleteMarker").filter((row) => decoded(row, "Key") === key);
  // The gateway lists delete markers apart from versions.
  const rank = (/** @type {Element} */ row) => `${field(row, "IsLatest") === "true"} ${field(row, "LastModified")}`;
  rows.sort((a, b) => rank(b).localeCompare(rank(a)));
  if (rows.every((row) => row.localName === "Version" && field(row, "VersionId") === "null"))
    return empty("This object has no other versions.");
  const actions = (/** @type {Element} */ row) => {
    const values = { path: `${bucket}/${key}`, versionId: field(row, "VersionId") };
    const restore = field(row, "IsLatest") !== "true" && form("restore", values, html("button", {}, "Restore"));
    return (
      row.localName === "Version" && html("div", { class: "actions" }, restore, form("download", values, html("button", {}, "Download")))
    );
  };
  /** @type {Column<Element>[]} */
  const columns = [
    {
      title: "Modified",
      cell: (row) => [date(field(row, "LastModified")), field(row, "IsLatest") === "true" && [" ", badge("ok", "Latest")]],
    },
    { title: "Version", isMinor: true, cell: (row) => html("span", { class: "id" }, field(row, "VersionId")) },
    { title: "Size", cell: (row) => (row.localName === "Version" ? bytes(Number(field(row, "Size"))) : "Delete marker"), isNumber: true },
    { title: "Actions", cell: actions, isNumber: true },
  ];
  const hasMore = field(root, "IsTruncated") === "true" && decoded(root, "NextKeyMarker") === key;
  return [
    table("Versions", columns, rows),
    hasMore && html("p", { class: "muted legend" }, `These are the newest ${ENTRIES_PER_PAGE} versions.`),
  ];
}

/** @type {(path: string) => Promise<Content>} */
async function latest(path) {
  const head = await request("HEAD", path);
  const [type, size] = [head.getResponseHeader("X-Object-Type") ?? "", Number(head.getResponseHeader("Content-Length"))];
  const lifetimes = Object.entries({ "1 hour": 3600, "1 day": 86400, "7 days": 604800 }).map(([text, value]) =>
    html("option", { value }, text),
  );
  const share = form(
    "share",
    { path },
    html("select", { name: "seconds", "aria-label": "Lifetime of the link" }, lifetimes),
    html("button", {}, "Create link"),
  );
  return [
    html("div", { class: "tiles" }, tile("Size", bytes(size), type), tile("Modified", date(head.getResponseHeader("Last-Modified")))),
    card(
      "Preview",
      html("div", { class: "actions" }, deleteButton(path), form("download", { path }, html("button", { class: "primary" }, "Download"))),
      await preview(path, type, size).catch(failed("read the object")),
    ),
    card(
      "Share",
      share,
      html("div", { id: "link", class: "muted" }, "Anybody with the link can download this object in your name until the link expires."),
    ),
  ];
}

/** @type {(bucket: string, key: string) => Promise<Page>} */
async function objectPage(bucket, key) {
  const [current, history] = await Promise.all([
    latest(`${bucket}/${key}`).catch((error) => card("Latest version", null, failed("read the object")(error))),
    versions(bucket, key).catch(failed("list the versions")),
  ]);
  const title = key.split("/").at(-1) || key;
  return { title, content: [trail(bucket, key), heading(title), current, card("Versions", null, history)] };
}
