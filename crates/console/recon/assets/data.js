// Chooses among the pages of S3 buckets, folders and objects. Their forms are handled in changes.js.

import { settings } from "./bucket.js";
import { bucketsPage } from "./buckets.js";
import { html } from "./dom.js";
import { folderPage } from "./folder.js";
import { objectPage } from "./object.js";
import { heading } from "./widgets.js";

/** @param {Record<string, string>} query */
export function dataLink(query) {
  return `#/data?${new URLSearchParams(query)}`;
}

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function dataPage(query) {
  const [bucket, key] = [query.get("bucket"), query.get("key")];
  const [, named, rest = ""] = (bucket ?? query.get("filter") ?? "").trimStart().match(/^(?:s3:\/\/|\/)?([^/]+)\/(.*)$/s) ?? [];
  if (named) {
    // A path in the search field opens its folder.
    const prefix = rest.replace(/[^/]*$/, "");
    const place = { bucket: named, prefix, filter: rest.slice(prefix.length) };
    location.replace(dataLink(place));
    return folderPage(named, new URLSearchParams(place));
  }
  if (!bucket) return bucketsPage(query);
  if (key) return objectPage(bucket, key);
  if (!query.has("settings")) return folderPage(bucket, query);
  const title = `Settings of ${bucket}`;
  return { title, content: [trail(bucket, ""), heading(title), await settings(bucket)] };
}

/**
 * The links from the list of buckets down to the folder `prefix`.
 * @type {(bucket: string, prefix: string, withDeleted?: boolean) => Element}
 */
export function trail(bucket, prefix, withDeleted) {
  /** @type {(text: string, prefix: string) => Element} */
  const link = (text, prefix) =>
    html("a", { href: dataLink({ bucket, ...(prefix && { prefix }), ...(withDeleted && { deleted: "1" }) }) }, text || "(empty)");
  const folders = [...prefix.matchAll(/([^/]*)\//g)].map((match) => link(match[1] ?? "", prefix.slice(0, match.index + match[0].length)));
  return html(
    "p",
    { class: "trail" },
    [html("a", { href: "#/data" }, "Buckets"), link(bucket, ""), ...folders].map((it) => [it, " / "]),
  );
}
