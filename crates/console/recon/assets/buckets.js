// The S3 buckets that a user may use, and how other clients reach them.

import { dataLink } from "./data.js";
import { confirmed } from "./dialog.js";
import { html } from "./dom.js";
import { bytes, counted, date, messageOf, number, percent } from "./format.js";
import { me } from "./me.js";
import { children, field, json, request, S3Error, xml } from "./s3.js";
import { selectionBar, selectionColumn } from "./selection.js";
import { get, put } from "./server.js";
import { volumesLink } from "./volumes.js";
import { button, card, empty, failed, form, heading, input, matches, pager, search, table } from "./widgets.js";

const BUCKETS_PER_PAGE = 50;
const NAMES_SHOWN = 10;

/** @typedef {Record<"bytes" | "objects" | "quota-bytes" | "quota-used-bytes" | "quota-names" | "quota-used-names", number | undefined>} Usage */

/**
 * The size and the quota of a bucket. The gateway reports them only to users who may list the whole bucket.
 * @type {(bucket: string) => Promise<Usage & {volume: string | null}>}
 */
export async function usageOf(bucket) {
  const head = await request("HEAD", bucket, { "x-ozonide-usage": "" });
  const figures = [...head.getAllResponseHeaders().matchAll(/^x-ozonide-([\w-]+): (\d+)\s*$/gm)].map(([, name, it]) => [name, Number(it)]);
  return { ...Object.fromEntries(figures), volume: head.getResponseHeader("X-Ozonide-Volume") };
}

/**
 * The volume of the S3 buckets; null unless the visitor may open Volumes.
 * @type {() => Promise<string | null>}
 */
export async function managedVolume() {
  return (await get("s3-volume")).volume;
}

/**
 * As at AWS, the objects of a new bucket belong to the bucket, so that a writer keeps nothing when their grant is revoked.
 * @param {string} bucket
 */
export async function createBucket(bucket) {
  if (bucket.includes("/")) throw new Error("its name must not contain a slash");
  if (!me.needsLogin) return request("PUT", bucket);
  return request("PUT", bucket, { "x-amz-object-ownership": "BucketOwnerEnforced" }).catch((error) => {
    // Setting Object Ownership needs a permission of its own, so a denied request is repeated without it.
    if (error.code !== "AccessDenied") throw error;
    return request("PUT", bucket);
  });
}

/** @type {(names: string[]) => Promise<string | undefined>} */
export async function deleteBuckets(names) {
  const shown = [...names.slice(0, NAMES_SHOWN), ...(names.length > NAMES_SHOWN ? ["…"] : [])].join(", ");
  if (!confirmed(`Delete ${counted(names.length, "bucket")}: ${shown}? Only empty buckets are deleted.`)) return undefined;
  const failures = [];
  for (const name of names) {
    try {
      await request("DELETE", name);
    } catch (error) {
      const isFull = error instanceof S3Error && error.code === "BucketNotEmpty";
      failures.push(isFull ? `${name} is not empty; empty it in its settings.` : `${name}: ${messageOf(error)}`);
    }
  }
  if (failures.length > 0) throw new Error(`deleted ${names.length - failures.length} of ${names.length}. ${failures[0]}`);
  return `Deleted ${counted(names.length, "bucket")}.`;
}

/** @type {(all: Element[], query: URLSearchParams) => Promise<Content>} */
async function listing(all, query) {
  const [filter, from] = [query.get("filter")?.trim(), query.get("page")];
  const found = all.filter((row) => matches(query, field(row, "Name")) && field(row, "Name") >= (from ?? ""));
  if (found.length === 0 && !filter) return empty("You have no buckets yet. Create one, or find another user's by its name.");
  if (found.length === 0)
    return html("p", { class: "empty" }, "No bucket matches. ", html("a", { href: dataLink({ bucket: filter ?? "" }) }, `Open ${filter}`));
  const rows = await Promise.all(
    found.slice(0, BUCKETS_PER_PAGE).map(async (row) => {
      const name = field(row, "Name");
      return { name, created: field(row, "CreationDate"), usage: await usageOf(name).catch(() => undefined) };
    }),
  );
  /** @type {(value: number | undefined, format: (value: number) => string) => string} */
  const known = (value, format) => (value === undefined ? "–" : format(value));
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    selectionColumn((row) => row.name),
    { title: "Bucket", cell: ({ name }) => html("a", { href: dataLink({ bucket: name }), class: "name" }, name) },
    { title: "Size", cell: ({ usage }) => known(usage?.bytes, bytes), isNumber: true },
    { title: "Objects", cell: ({ usage }) => known(usage?.objects, number), isNumber: true },
    {
      title: "Quota",
      cell: ({ usage }) => known(usage?.["quota-bytes"], (it) => `${percent((usage?.["quota-used-bytes"] ?? 0) / it)} of ${bytes(it)}`),
      isNumber: true,
      isMinor: true,
    },
    { title: "Created", cell: (row) => date(row.created), isNumber: true, isMinor: true },
  ];
  return [
    selectionBar(false, button("Delete selected", "deleteBuckets", {})),
    table("Buckets", columns, rows),
    pager("page", from, field(found[BUCKETS_PER_PAGE], "Name")),
  ];
}

/**
 * Lists the other users' buckets. S3 gives an administrator no access to them, but the page Volumes does.
 * @type {(usable: string[]) => Promise<Content>}
 */
async function others(usable) {
  const volume = await managedVolume();
  if (!volume) return null;
  /** @type {Folder} */
  const { entries, next } = await get(`volumes?${new URLSearchParams({ path: `/${volume}/` })}`);
  const rows = entries.filter((it) => !usable.includes(it.name));
  /** @type {Column<FolderEntry>[]} */
  const columns = [
    { title: "Bucket", cell: ({ name }) => html("a", { href: volumesLink(`/${volume}/${name}/`), class: "name" }, name) },
    { title: "Owner", cell: (row) => row.properties?.owner },
    { title: "Size", cell: (row) => (row.totals ? bytes(row.totals.bytes) : "–"), isNumber: true },
  ];
  const note = html("p", { class: "muted legend" }, "No policy opens these to your access key, so they open in Volumes.");
  const all = next && html("a", { href: volumesLink(`/${volume}/`) }, "All buckets");
  return rows.length > 0 && card("Other buckets", all, table("Other buckets", columns, rows), note);
}

/** @param {unknown} error */
function unlisted(error) {
  if (!(error instanceof S3Error && error.code === "AccessDenied")) return failed("list the buckets")(error);
  return [
    empty("You may not list buckets. Open one by entering its name and a slash in the search field."),
    html("p", { class: "muted legend" }, error.message),
  ];
}

/**
 * Shell commands that set these variables and use them.
 * @param {Record<string, string>} variables
 */
function example(variables) {
  const quoted = (/** @type {string} */ word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  const lines = [...Object.entries(variables).map(([name, value]) => `export ${name}=${quoted(value)}`), "aws s3 ls"];
  return html("pre", { class: "preview example", tabindex: 0, role: "group", "aria-label": "Example for the AWS CLI" }, lines.join("\n"));
}

/** @param {Record<string, string>} values */
export async function showTemporaryKeys({ url = "" }) {
  const { accessKey = "", secret = "", sessionToken = "", expiresMs } = await put("sso/credentials", {});
  const text = example({
    AWS_ENDPOINT_URL: url,
    AWS_ACCESS_KEY_ID: accessKey,
    AWS_SECRET_ACCESS_KEY: secret,
    AWS_SESSION_TOKEN: sessionToken,
  });
  const end = `These keys have the permissions of the role ${me.role} until ${date(expiresMs)}, also after you log out.`;
  document.querySelector("#example")?.replaceChildren(text, html("p", { class: "muted legend" }, end));
  getSelection()?.selectAllChildren(text);
}

async function connection() {
  const { url } = await json("GET", "endpoint");
  const variables = {
    AWS_ENDPOINT_URL: url,
    AWS_ACCESS_KEY_ID: me.accessKey ?? (me.needsLogin ? "YOUR_ACCESS_KEY" : me.principal),
    AWS_SECRET_ACCESS_KEY: me.needsLogin ? "YOUR_SECRET" : "any",
  };
  return card(
    "Connect a client",
    me.role && button("Get temporary keys", "showTemporaryKeys", { url }),
    html("p", { class: "line" }, "The S3 endpoint is ", html("code", {}, url), ". Use path-style addresses, and any region."),
    html("div", { id: "example" }, !me.role && example(variables)),
  );
}

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function bucketsPage(query) {
  const usable = xml("GET", "", { "x-ozonide-shared": "" }).then((root) => children(children(root, "Buckets")[0], "Bucket"));
  const [buckets, rest, client] = await Promise.all([
    usable.then((all) => listing(all, query)).catch(unlisted),
    usable.then((all) => !query.has("filter") && others(all.map((row) => field(row, "Name")))).catch(() => null),
    connection().catch(() => null),
  ]);
  const create = form("createBucket", {}, input("bucket", "Name of a new bucket"), html("button", { class: "primary" }, "Create"));
  const content = [
    heading("Data", search("filter", "Bucket or path", query)),
    card(me.user ? `Buckets of ${me.user}` : "Buckets", create, buckets),
    rest,
    client,
  ];
  return { title: "Data", content };
}
