// Ready-made policies, and the statements that the console adds to a bucket's policy.

import { html } from "./dom.js";
import { request, unlessUnset } from "./s3.js";
import { button, card, editor, empty, form, input } from "./widgets.js";

const VERSION = "2012-10-17";
const READ = ["s3:GetObject", "s3:GetObjectVersion", "s3:GetObjectTagging", "s3:GetObjectVersionTagging"];
const WRITE = [
  "s3:PutObject",
  "s3:DeleteObject",
  "s3:PutObjectTagging",
  "s3:DeleteObjectTagging",
  "s3:AbortMultipartUpload",
  "s3:ListMultipartUploadParts",
];
/** The actions on objects. */
const LEVELS = new Map([
  ["read-only", READ],
  ["read-write", [...READ, ...WRITE]],
]);

/** The members of `Principal` that name users. */
const USER_KINDS = ["AWS", "CanonicalUser"];

const EXAMPLE = { Version: VERSION, Statement: [{ Effect: "Allow", Action: ["s3:GetObject"], Resource: "arn:aws:s3:::BUCKET/*" }] };

/** @typedef {Record<string, any>} Statement */

/**
 * Rejects text with characters that a policy would read as wildcards or variables.
 * @type {(what: string, text: string) => string}
 */
function literal(what, text) {
  if (/[*?]|\$\{/.test(text)) throw new Error(`the ${what} must not contain *, ? or \${, got ${text}`);
  return text;
}

/** @type {(level: string, bucket: string, folder: string) => Statement[]} */
function statements(level, bucket, folder) {
  const [arn, prefix] = [`arn:aws:s3:::${bucket}`, literal("folder", folder).replace(/^\/+/, "").replace(/[^/]$/, "$&/")];
  const condition = prefix && { Condition: { StringLike: { "s3:prefix": `${prefix}*` } } };
  return [
    { Effect: "Allow", Action: ["s3:ListBucket", "s3:ListBucketVersions"], Resource: arn, ...condition },
    { Effect: "Allow", Action: LEVELS.get(level), Resource: `${arn}/${prefix}*` },
    // MinIO's SDKs ask for the bucket's location before any other request.
    { Effect: "Allow", Action: "s3:GetBucketLocation", Resource: arn },
  ];
}

/**
 * The name and the text of a ready-made user or group policy. Without a bucket, it applies to all buckets.
 * @type {(values: Record<string, string>) => {name: string, document: string}}
 */
export function readyMade({ level = "", bucket = "", folder = "" }) {
  if (!/^[\w.-]*$/.test(bucket)) throw new Error(`${bucket} is not the name of a bucket`);
  if (folder && !bucket) throw new Error("a folder needs a bucket");
  const document = JSON.stringify({ Version: VERSION, Statement: statements(level, bucket || "*", folder) });
  // The name must differ wherever the folder does, or this policy would replace another.
  const spelled = folder.replace(/^\/+|\/$/g, "").replace(/[^\w.-]/g, (it) => (it === "/" ? "," : `=${it.charCodeAt(0).toString(16)}=`));
  return { name: `${level}@${[bucket, spelled].join(",").replace(/,$/, "")}`.replace(/@$/, ""), document };
}

/**
 * The names of the ready-made policies with another level for the same place, which a new one replaces.
 * @type {(values: Record<string, string>) => string[]}
 */
export function otherLevels(values) {
  return [...LEVELS.keys()].filter((level) => level !== values.level).map((level) => readyMade({ ...values, level }).name);
}

/**
 * A form for a level of access and a folder. `first` is the field that says for whom, or to what.
 * @type {(action: string, values: Record<string, string>, first: Element, verb: string) => Element}
 */
export function accessForm(action, values, first, verb) {
  const levels = [...LEVELS.keys()].map((value) => html("option", { value }, value === "read-only" ? "Read-only" : "Read and write"));
  const element = form(
    action,
    values,
    first,
    html("label", {}, "Access", html("select", { name: "level" }, levels)),
    html("label", {}, "Folder", html("input", { name: "folder", placeholder: "All folders", autocapitalize: "none" })),
    html("button", {}, verb),
  );
  element.classList.add("fields");
  return element;
}

/** @param {Holder | undefined} holder */
export function policyNames(holder) {
  return html("span", { class: "reason" }, [...(holder?.attachedPolicies ?? []), ...Object.keys(holder?.policies ?? {})].join(", ") || "–");
}

/** @type {(whose: Record<string, string>, attached: string[], all: NamedPolicy[]) => Content} */
function namedPolicies(whose, attached, all) {
  const row = (/** @type {string} */ policy) => {
    const text = html("p", { class: "reason" }, all.find((it) => it.name === policy)?.document);
    const detach = button("Detach", "detachNamed", { ...whose, policy }, `Detach the policy ${policy}?`);
    return html("li", {}, html("details", {}, html("summary", {}, policy), text), detach);
  };
  const options = all.filter((it) => !attached.includes(it.name)).map(({ name }) => html("option", { value: name }, name));
  const choice = html(
    "select",
    { name: "policy", required: "", "aria-label": "Named policy" },
    html("option", { value: "" }, "Choose a policy"),
    options,
  );
  const attach = form("attachNamed", whose, choice, html("button", {}, "Attach named policy"));
  attach.classList.add("wrapping");
  return (
    all.length > 0 &&
    card(
      "Named policies",
      attach,
      attached.length > 0 ? html("ul", { class: "rows" }, attached.map(row)) : empty("No named policy is attached."),
    )
  );
}

/** @type {(change: string, whose: Record<string, string>, holder: Holder | undefined, named: NamedPolicy[]) => Content} */
export function policyCards(change, whose, holder, named) {
  const documents = holder?.policies ?? {};
  const existing = Object.entries(documents).map(([name, text]) => {
    const values = { change, ...whose, name };
    const edit = editor("savePolicy", values, `Document of ${name}`, text, html("button", {}, "Save"));
    return card(`Policy ${name}`, button("Remove policy", "removePolicy", values, `Remove the policy ${name}?`), edit);
  });
  const controls = [input("name", "Name of the policy"), html("button", { class: "primary" }, "Attach")];
  const bucket = html("label", {}, "Bucket", html("input", { name: "bucket", placeholder: "All buckets", autocapitalize: "none" }));
  const ready = { change, ...whose, present: JSON.stringify(Object.keys(documents)) };
  return [
    namedPolicies(whose, holder?.attachedPolicies ?? [], named),
    existing,
    card("Ready-made policy", null, accessForm("attachPolicy", ready, bucket, "Attach policy")),
    card("New policy", null, editor("savePolicy", { change, ...whose }, "Document of a new policy", JSON.stringify(EXAMPLE), controls)),
  ];
}

/**
 * Rejects non-ASCII characters outside of strings. Text that is copied from a web page often has spaces and quotation marks that JSON does
 * not allow, and they are hard to see.
 * @type {(document: string) => string}
 */
export function checked(document) {
  const blanked = document.replace(/"(?:[^"\\]|\\.)*"/g, (text) => text.replace(/[^\n]/g, " "));
  const at = blanked.search(/[^\t\n\r -~]/);
  if (at < 0) return document;
  const code = (document.codePointAt(at) ?? 0).toString(16).toUpperCase().padStart(4, "0");
  const name = { "00A0": "a no-break space", "201C": "a curly quotation mark", "201D": "a curly quotation mark" }[code] ?? "a character";
  throw new Error(`line ${blanked.slice(0, at).split("\n").length} has ${name} (U+${code}) that JSON does not allow there`);
}

/** @type {(bucket: string) => Promise<string | undefined>} */
export async function policyOf(bucket) {
  return (await request("GET", bucket, { policy: "" }).catch(unlessUnset))?.responseText;
}

/** @type {(policy: string | undefined) => Statement[]} */
export function statementsOf(policy) {
  return policy ? [JSON.parse(policy).Statement].flat() : [];
}

/** @type {(bucket: string, change: (statements: Statement[]) => Statement[]) => Promise<unknown>} */
async function changePolicy(bucket, change) {
  const text = await policyOf(bucket);
  const Statement = change(statementsOf(text));
  if (Statement.length === 0) return request("DELETE", bucket, { policy: "" });
  const body = JSON.stringify({ ...(text ? JSON.parse(text) : { Version: VERSION }), Statement });
  return request("PUT", bucket, { policy: "" }, { body });
}

/**
 * The users that a statement allows anything; `*` is everybody.
 * @type {(statement: Statement) => string[]}
 */
export function grantees({ Effect, Principal, NotPrincipal }) {
  if (Effect === "Allow" && NotPrincipal) return ["*"];
  const names = [Principal, ...USER_KINDS.map((kind) => Principal?.[kind])].flat();
  return Effect === "Allow" ? names.filter((it) => typeof it === "string") : [];
}

/** @type {(all: Statement[], added: Statement[]) => Statement[]} */
function withAdded(all, added) {
  return [...all, ...added.filter((it) => !all.some((old) => JSON.stringify(old) === JSON.stringify(it)))];
}

/**
 * Removes a user, or `*`, from an Allow. Its other users keep it.
 * @type {(statement: Statement, user: string) => Statement[]}
 */
function without(statement, user) {
  const [users, rest] = [grantees(statement), grantees(statement).filter((it) => it !== user)];
  if (rest.length === users.length) return [statement];
  return rest.length > 0 ? [{ ...statement, Principal: { ...statement.Principal, CanonicalUser: undefined, AWS: rest } }] : [];
}

/** @param {Statement} statement */
export function onlyReads({ Action = "*" }) {
  return [Action].flat().every((action) => /^s3:(Get|List)/i.test(action));
}

/**
 * Whether a statement may be about some of the objects that the resource `objects` stands for.
 * @type {(statement: Statement, objects: string) => boolean}
 */
function overlaps({ Resource = "*" }, objects) {
  const folder = objects.slice(0, -1);
  return [Resource].flat().some((/** @type {string} */ resource) => {
    const fixed = resource.replace(/([*?]|\$\{).*/s, "");
    return fixed.startsWith(folder) || (fixed !== resource && folder.startsWith(fixed));
  });
}

/**
 * Sets a user's level of access to a folder, in place of an earlier grant of that folder. Returns what to report.
 * @type {(values: Record<string, string>) => Promise<string | Element>}
 */
export async function grant({ bucket = "", user = "", level = "", folder = "" }) {
  const name = literal("user", user.trim());
  /** @type {Statement[]} */
  const added = statements(level, bucket, folder).map((it) => ({ ...it, Principal: { AWS: name } }));
  const objects = added[1]?.Resource;
  const isGrant = (/** @type {Statement} */ { Resource, Action, Condition }) =>
    !Condition && String(Resource) === objects && [Action].flat().every((action) => [...READ, ...WRITE].includes(action));
  const isUser = (/** @type {string} */ it) => [name, "*"].includes(it) || it.endsWith(`/${name}`);
  let writes = false;
  await changePolicy(bucket, (all) => {
    const kept = all.flatMap((it) => (isGrant(it) ? without(it, name) : [it]));
    writes = kept.some((it) => grantees(it).some(isUser) && !onlyReads(it) && overlaps(it, objects));
    return withAdded(kept, added);
  });
  if (level !== "read-only" || !writes) return "Granted access.";
  return html("div", {}, `Granted access, but another statement of the policy still lets ${name} change objects there. Revoke it first.`);
}

/** @param {string} bucket */
export function makePublic(bucket) {
  const statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` };
  return changePolicy(bucket, (all) => withAdded(all, [statement]));
}

/**
 * Removes a user, or `*`, from every Allow.
 * @type {(bucket: string, user: string) => Promise<unknown>}
 */
export function revoke(bucket, user) {
  return changePolicy(bucket, (all) => all.flatMap((statement) => without(statement, user)));
}
