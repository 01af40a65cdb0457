// The form that checks whether a request is allowed, and the display of its verdict.

import { html } from "./dom.js";
import { get } from "./server.js";
import { badge, card, failed, prose } from "./widgets.js";

const ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket", "s3:GetObjectVersion", "s3:PutBucketPolicy"];
/** @type {Record<Verdict, [Tone, string]>} */
const VERDICTS = {
  allowed: ["ok", "Allowed"],
  conditional: ["warning", "Allowed if"],
  partly: ["warning", "Partly"],
  undecided: ["neutral", "Undecided"],
  denied: ["critical", "Denied"],
};

/** @param {Verdict} name */
export function verdict(name) {
  return badge(...VERDICTS[name]);
}

/**
 * The sort order of readers: anonymous clients first, then those who may read the most.
 * @param {Reader} reader
 */
export function rank({ kind, verdict }) {
  return kind === "anonymous" ? -1 : Object.keys(VERDICTS).indexOf(verdict);
}

/** @type {(reader: Reader, path: string) => Element} */
export function senderLink({ kind, who }, path) {
  const query = new URLSearchParams({ [kind === "role" ? "role" : "user"]: who, action: "s3:GetObject", path });
  return html("a", { href: `#/users?${query}`, class: "node" }, { anonymous: "Anonymous clients", role: `Role ${who}` }[kind ?? ""] ?? who);
}

/** @type {(query: URLSearchParams) => Promise<Content>} */
export async function check(query) {
  /** @type {(name: string, text: string, attributes: Record<string, string>) => Element} */
  const field = (name, text, attributes) =>
    html("label", {}, text, html("input", { name, ...attributes, value: query.get(name) ?? attributes.value }));
  const fields = html(
    "form",
    { class: "fields" },
    field("action", "Action", { list: "actions", value: "s3:GetObject", required: "" }),
    field("path", "Bucket and key", { placeholder: "bucket/folder/key", required: "" }),
    field("with", "Conditions", { placeholder: "aws:SourceIp=192.0.2.1" }),
    html("button", { class: "primary" }, "Check"),
    html(
      "datalist",
      { id: "actions" },
      ACTIONS.map((value) => html("option", { value })),
    ),
  );
  const show = (/** @type {{verdict: Verdict, reason: string, details: string[]}} */ { verdict: name, reason, details }) =>
    html(
      "div",
      { class: "decision" },
      html("p", {}, verdict(name), " ", prose(reason)),
      html(
        "ul",
        { class: "muted" },
        details.map((line) => html("li", {}, line)),
      ),
    );
  return card(
    "Check a request",
    null,
    fields,
    query.has("path") && (await get(`decision?${query}`).then(show, failed("check the request"))),
  );
}
