// The page of an S3 object, and that of a file in any other volume.

import { trail } from "./data.js";
import { html } from "./dom.js";
import { bytes, date } from "./format.js";
import { ENTRIES_PER_PAGE, listPage } from "./listing.js";
import { preview } from "./preview.js";
import { children, downloadUrl, escaped, field, request, ticket, xml } from "./s3.js";
import { put } from "./server.js";
import { badge, button, card, empty, failed, form, heading, input, table, tile } from "./widgets.js";

/** @import { Version } from "./listing.js" */

/** The headers that are shown besides user metadata, by the names under which the console relays them. */
const PROPERTIES = new Map([
  ["etag", "ETag"],
  ["x-object-type", "Content-Type"],
  ["x-object-encoding", "Content-Encoding"],
  ["x-object-disposition", "Content-Disposition"],
  ["x-object-language", "Content-Language"],
  ["x-object-cache-control", "Cache-Control"],
  ["x-amz-storage-class", "Storage class"],
  ["x-amz-server-side-encryption", "Encryption"],
  ["x-amz-expiration", "Expiration"],
  ["x-amz-object-lock-mode", "Retention mode"],
  ["x-amz-object-lock-retain-until-date", "Retained until"],
  ["x-amz-object-lock-legal-hold", "Legal hold"],
]);

/** @type {(pairs: string[][]) => Element} */
function pairList(pairs) {
  return html(
    "dl",
    { class: "pairs" },
    pairs.map(([name, value]) => [html("dt", {}, name), html("dd", {}, value)]),
  );
}

/** @param {XMLHttpRequest} head */
function metadata(head) {
  // Browsers read a header as Latin-1, and S3 sends UTF-8.
  const value = (/** @type {string} */ name) =>
    new TextDecoder().decode(Uint8Array.from(head.getResponseHeader(name) ?? "", (letter) => letter.charCodeAt(0)));
  const own = [...head.getAllResponseHeaders().matchAll(/^x-amz-meta-[^:]+/gm)].map(([name]) => [name, value(name)]);
  return pairList([...[...PROPERTIES].map(([header, name]) => [name, value(header)]).filter(([, text]) => text), ...own]);
}

/** @type {(path: string) => Promise<Map<string, string>>} */
async function tagsOf(path) {
  const rows = children(children(await xml("GET", path, { tagging: "" }), "TagSet")[0], "Tag");
  return new Map(rows.map((tag) => [field(tag, "Key"), field(tag, "Value")]));
}

/**
 * Sets a tag of an object, or removes it if there is no value.
 * @type {(path: string, name: string, value?: string) => Promise<unknown>}
 */
export async function setTag(path, name, value) {
  const tags = await tagsOf(path);
  if (value === undefined) tags.delete(name);
  else tags.set(name, value);
  const rows = [...tags].map(([key, text]) => `<Tag><Key>${escaped(key)}</Key><Value>${escaped(text)}</Value></Tag>`);
  return request("PUT", path, { tagging: "" }, { body: `<Tagging><TagSet>${rows.join("")}</TagSet></Tagging>` });
}

/** @type {(path: string) => Promise<Content>} */
async function tags(path) {
  const rows = [...(await tagsOf(path))].map(([name, value]) =>
    html("li", {}, html("span", {}, value ? `${name} = ${value}` : name), button("Remove", "removeTag", { path, name })),
  );
  const add = form("setTag", { path }, input("name", "Tag"), input("value", "Value", false), html("button", {}, "Set tag"));
  return [rows.length > 0 ? html("ul", { class: "rows" }, rows) : empty("The object has no tags."), html("div", { class: "below" }, add)];
}

/** @type {(bucket: string, key: string) => Promise<Element>} */
async function versions(bucket, key) {
  const page = await listPage(bucket, true, { prefix: key, "max-keys": String(ENTRIES_PER_PAGE) });
  const rows = page.versions.filter((it) => it.key === key);
  // The gateway lists delete markers apart from versions.
  const rank = (/** @type {Version} */ it) => `${it.isLatest} ${it.modified}`;
  rows.sort((a, b) => rank(b).localeCompare(rank(a)));
  if (rows.every((it) => !it.isMarker && it.versionId === "null"))
    return card("Versions", null, empty("This object has no other versions."));
  const actions = (/** @type {Version} */ { versionId, isLatest, isMarker, modified }) => {
    const values = { path: `${bucket}/${key}`, versionId };
    const effect = isLatest && rows.length > 1 ? "The one before it becomes the latest. " : "";
    const question = `Delete the ${isMarker ? "delete marker" : "version"} of ${date(modified)}? ${effect}This cannot be undone.`;
    return html(
      "div",
      { class: "actions" },
      !isMarker && [!isLatest && button("Restore", "restore", values), button("Download", "download", values)],
      button("Delete", "deleteVersion", values, question),
    );
  };
  /** @type {Column<Version>[]} */
  const columns = [
    { title: "Modified", cell: (it) => html("span", { class: "reason" }, date(it.modified), it.isLatest && [" ", badge("ok", "Latest")]) },
    { title: "Version", isMinor: true, cell: (it) => html("span", { class: "id" }, it.versionId) },
    { title: "Size", cell: (it) => (it.isMarker ? "Delete marker" : bytes(it.bytes)), isNumber: true },
    { title: "Actions", cell: actions, isNumber: true },
  ];
  return card(
    "Versions",
    rows.length > 1 && button("Delete old versions", "deleteNoncurrent", { bucket, key }),
    table("Versions", columns, rows),
    page.next?.["key-marker"] === key && html("p", { class: "muted legend" }, `These are the newest ${ENTRIES_PER_PAGE} versions.`),
  );
}

/** @type {(bucket: string, key: string) => Promise<Content>} */
async function latest(bucket, key) {
  const path = `${bucket}/${key}`;
  const head = await request("HEAD", path);
  const header = (/** @type {string} */ name) => head.getResponseHeader(name) ?? "";
  const [type, size] = [header("X-Object-Type"), Number(header("Content-Length"))];
  const read = async (/** @type {string} */ Range) => (await request("GET", path, {}, { isData: true, headers: { Range } })).response;
  const [shown, tagged] = await Promise.all([
    preview({ name: key, size, type, encoding: header("X-Object-Encoding"), read, ticket: () => ticket(path) }).catch(
      failed("read the object"),
    ),
    tags(path).catch(failed("read the tags")),
  ]);
  const lifetimes = Object.entries({ "1 hour": 3600, "1 day": 86400, "7 days": 604800 }).map(([text, value]) =>
    html("option", { value }, text),
  );
  const share = form(
    "share",
    { path },
    html("select", { name: "seconds", "aria-label": "Lifetime of the link" }, lifetimes),
    html("button", {}, "Create link"),
  );
  const remove = button(
    "Delete",
    "deleteObject",
    { bucket, key, etag: header("ETag") },
    `Delete ${path}? Without versioning, this cannot be undone.`,
  );
  const [, prefix = "", name = ""] = key.match(/^(.*\/)?(.*)$/s) ?? [];
  const rename = name && button("Rename", "rename", { bucket, prefix, key: name });
  const download = form("download", { path }, html("button", { class: "primary" }, "Download"));
  return [
    html("div", { class: "tiles" }, tile("Size", bytes(size), type), tile("Modified", date(header("Last-Modified")))),
    card("Preview", html("div", { class: "actions" }, remove, rename, download), shown),
    card(
      "Share",
      share,
      html("div", { id: "link", class: "muted" }, "Anybody with the link can download this object in your name until the link expires."),
    ),
    html("div", { class: "halves" }, card("Metadata", null, metadata(head)), card("Tags", null, tagged)),
  ];
}

/** @type {(bucket: string, key: string) => Promise<Page>} */
export async function objectPage(bucket, key) {
  const [current, history] = await Promise.all([
    latest(bucket, key).catch((error) =>
      card(
        "Latest version",
        null,
        error.status === 404 ? empty("There is no current object of this name.") : failed("read the object")(error),
      ),
    ),
    versions(bucket, key).catch((error) => card("Versions", null, failed("list the versions")(error))),
  ]);
  const title = key.split("/").at(-1) || key;
  return { title, content: [trail(bucket, key), heading(title), current, history] };
}

/** @type {(path: string) => Promise<VolumeFile>} */
export async function openFile(path) {
  return /** @type {any} */ (await put(`file?${new URLSearchParams({ path })}`, {}));
}

/**
 * What the page of `/volume/bucket/key` shows.
 * @type {(path: string) => Promise<Content>}
 */
export async function fileContent(path) {
  const file = await openFile(path);
  const read = async (/** @type {string} */ Range) => {
    const response = await fetch(downloadUrl(file.ticket), { headers: { Range }, signal: AbortSignal.timeout(30_000) });
    if (!response.ok) throw new Error(`HTTP status ${response.status}`);
    return response.blob();
  };
  const source = { name: path, size: file.bytes, type: file.type ?? "", encoding: "", read, ticket: async () => file.ticket };
  const tagged = Object.entries(file.tags);
  return [
    html(
      "div",
      { class: "tiles" },
      tile("Size", bytes(file.bytes), file.replication),
      tile("Modified", date(file.modifiedMs), file.owner && `Owned by ${file.owner}`),
    ),
    card(
      "Preview",
      form("downloadFile", { path }, html("button", { class: "primary" }, "Download")),
      await preview(source).catch(failed("read the file")),
    ),
    tagged.length > 0 && card("Tags", null, pairList(tagged)),
  ];
}
