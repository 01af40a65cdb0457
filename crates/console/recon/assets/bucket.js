// The settings of an S3 bucket: access, quota, versioning, Object Lock, lifecycle rules and incomplete uploads.

import { managedVolume, usageOf } from "./buckets.js";
import { confirmed } from "./dialog.js";
import { html } from "./dom.js";
import { bytes, counted, date, number } from "./format.js";
import { otherGrants } from "./holders.js";
import { me } from "./me.js";
import { accessForm, grantees, onlyReads, policyOf, statementsOf } from "./policies.js";
import { children, decoded, escaped, field, json, request, unlessUnset, xml } from "./s3.js";
import { put } from "./server.js";
import { badge, button, card, editor, empty, failed, form, prose, table } from "./widgets.js";

const UPLOADS_SHOWN = 100;
const GIB = 2 ** 30;
const MINIMUM_SIZE = "x-amz-transition-default-minimum-object-size";

/**
 * The kinds of new lifecycle rules: each has a label, and the XML before and after its number of days.
 * @type {Record<string, [string, string, string]>}
 */
const RULES = {
  expire: ["Delete objects", "<Expiration><Days>", "</Days></Expiration>"],
  noncurrent: [
    "Delete noncurrent versions",
    "<NoncurrentVersionExpiration><NoncurrentDays>",
    "</NoncurrentDays></NoncurrentVersionExpiration>",
  ],
  abort: [
    "Abort incomplete uploads",
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>",
    "</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
  ],
  transition: ["Convert to erasure coding", "<Transition><Days>", "</Days><StorageClass>STANDARD_IA</StorageClass></Transition>"],
};
const RULE_ACTIONS = new Map([
  ["Expiration", "Delete objects"],
  ["NoncurrentVersionExpiration", "Delete noncurrent versions"],
  ["AbortIncompleteMultipartUpload", "Abort incomplete uploads"],
  ["Transition", "Move objects"],
  ["NoncurrentVersionTransition", "Move noncurrent versions"],
]);

/** @param {string} bucket */
async function rulesOf(bucket) {
  const response = await request("GET", bucket, { lifecycle: "" }).catch(unlessUnset);
  return { rules: children(response?.responseXML?.documentElement, "Rule"), minimum: response?.getResponseHeader(MINIMUM_SIZE) };
}

/** @type {(bucket: string, change: (rules: string[]) => string[]) => Promise<unknown>} */
async function changeRules(bucket, change) {
  const { rules: old, minimum } = await rulesOf(bucket);
  const rules = change(old.map(asText));
  if (rules.length === 0) return request("DELETE", bucket, { lifecycle: "" });
  const headers = Object.fromEntries(minimum ? [[MINIMUM_SIZE, minimum]] : []);
  return request("PUT", bucket, { lifecycle: "" }, { headers, body: `<LifecycleConfiguration>${rules.join("")}</LifecycleConfiguration>` });
}

/** @param {Element} rule */
const asText = (rule) => new XMLSerializer().serializeToString(rule);

/** @type {(values: Record<string, string>) => Promise<unknown>} */
export async function addRule({ bucket = "", kind = "", prefix = "", days = "" }) {
  const [text, before, after] = RULES[kind] ?? [];
  const [place, age] = [`${bucket}/${prefix}`, counted(Number(days), "day")];
  const question = {
    expire: `Delete all objects in ${place} once they are ${age} old?`,
    noncurrent: `Delete all versions in ${place} once they have been noncurrent for ${age}? They cannot be restored.`,
  }[kind];
  if (question && !confirmed(question)) return;
  const id = escaped(`${text} ${prefix.slice(0, 100)} ${days}`.replace(/ +/g, " "));
  const rule = `<Rule><ID>${id}</ID><Status>Enabled</Status><Filter><Prefix>${escaped(prefix)}</Prefix></Filter>${before}${Number(days)}${after}</Rule>`;
  await changeRules(bucket, (rules) => [...rules, rule]);
  return "Added the rule.";
}

/** @type {(bucket: string, rule: string) => Promise<unknown>} */
export async function removeRule(bucket, rule) {
  return changeRules(bucket, (rules) => rules.filter((other) => other !== rule));
}

/**
 * The values in an element, such as `Days 30`.
 * @type {(element: Element) => string[]}
 */
function leaves(element) {
  if (element.children.length > 0) return [...element.children].flatMap(leaves);
  const [name, text] = [element.localName, element.textContent];
  if (!text) return [];
  if (name.includes("Days")) return [`after ${counted(Number(text), "day")}`];
  return [name === "StorageClass" ? `to ${text}` : `${name} ${text}`];
}

/** @param {string} bucket */
async function lifecycle(bucket) {
  const { rules } = await rulesOf(bucket);
  const does = (/** @type {Element} */ it) => html("div", { class: "reason" }, [RULE_ACTIONS.get(it.localName), ...leaves(it)].join(" "));
  /** @type {Column<Element>[]} */
  const columns = [
    { title: "Action", cell: (rule) => children(rule, ...RULE_ACTIONS.keys()).map(does) },
    {
      title: "Applies to",
      cell: (rule) => html("span", { class: "reason" }, children(rule, "Filter", "Prefix").flatMap(leaves).join(", ") || "All objects"),
    },
    { title: "State", isMinor: true, cell: (rule) => badge(field(rule, "Status") === "Enabled" ? "ok" : "neutral", field(rule, "Status")) },
    {
      title: "Change",
      cell: (rule) =>
        html("div", { class: "actions" }, button("Remove", "removeRule", { bucket, rule: asText(rule) }, "Remove this rule?")),
      isNumber: true,
    },
  ];
  const kinds = Object.entries(RULES).map(([value, [text]]) => html("option", { value }, text));
  const add = form(
    "addRule",
    { bucket },
    html("label", {}, "New rule", html("select", { name: "kind" }, kinds)),
    html("label", {}, "Prefix", html("input", { name: "prefix", placeholder: "All objects" })),
    html("label", {}, "After days", html("input", { name: "days", type: "number", min: 1, required: "" })),
    html("button", {}, "Add rule"),
  );
  add.classList.add("fields");
  return [
    rules.length > 0 ? table("Lifecycle rules", columns, rules) : empty("There are no rules. Objects stay until they are deleted."),
    add,
  ];
}

/**
 * The objects that statements name.
 * @param {Record<string, any>[]} statements
 */
function placesOf(statements) {
  const resources = statements.flatMap((it) => it.Resource ?? []).map((it) => String(it).replace("arn:aws:s3:::", ""));
  return [...new Set(resources.filter((it) => it.includes("/")))];
}

/** @type {(bucket: string, text: string | undefined) => Promise<Content>} */
async function access(bucket, text) {
  const statements = statementsOf(text);
  const everybody = statements.filter((it) => grantees(it).includes("*"));
  const users = [...new Set(statements.flatMap(grantees))].filter((it) => it !== "*");
  const allowed = (/** @type {string} */ name) => {
    const own = statements.filter((it) => grantees(it).includes(name));
    const phrase = (/** @type {string} */ verb, /** @type {string[]} */ names) => (names.length > 0 ? [`${verb} ${names.join(", ")}`] : []);
    const changing = own.filter((it) => !onlyReads(it));
    const [changed, all] = [placesOf(changing), placesOf(own)];
    if (changing.length > 0 && changed.length === 0) changed.push(bucket);
    const phrases = [
      ...phrase("changes", changed),
      ...phrase(
        "reads",
        all.filter((it) => !changed.includes(it)),
      ),
    ];
    return phrases.join(" and ") || `reads ${bucket}`;
  };
  const rows = users.map((name) =>
    html(
      "li",
      {},
      html("span", {}, name, " ", html("span", { class: "muted" }, allowed(name))),
      button(
        "Revoke",
        "revoke",
        { bucket, user: name },
        `Remove ${name} from every Allow in the bucket's policy? Object Ownership decides whether they keep control of their uploads.`,
      ),
    ),
  );
  const isPublic = everybody.length > 0;
  const toggle = isPublic
    ? button("Make private", "revoke", { bucket, user: "*" }, "Remove every statement that allows something to everybody?")
    : button("Make public", "makePublic", { bucket }, `Let anybody download every object in ${bucket}, without an access key?`);
  const limit = everybody.every((it) => it.Condition) ? ", under the policy's conditions" : "";
  const state = isPublic
    ? [badge("warning", "Public"), ` Anybody ${allowed("*")} without an access key${limit}.`]
    : [badge("neutral", "Private"), " The policy allows nothing without an access key. ACLs can still do that."];
  const who = html("label", {}, "User", html("input", { name: "user", required: "", autocapitalize: "none" }));
  return card(
    "Access",
    toggle,
    html("p", { class: "line" }, state),
    rows.length > 0 && html("ul", { class: "rows below", "aria-label": "Users with access" }, rows),
    await otherGrants(bucket).catch(failed("list the policies of users, groups and roles")),
    accessForm("grant", { bucket }, who, "Grant"),
  );
}

/** @type {(bucket: string, text: string | undefined) => Content} */
function policy(bucket, text) {
  const statement = { Effect: "Allow", Principal: { AWS: me.principal }, Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` };
  const example = JSON.stringify({ Version: "2012-10-17", Statement: [statement] });
  return card(
    "Policy",
    text && button("Remove policy", "removeBucketPolicy", { bucket }, "Remove the bucket's policy?"),
    !text &&
      html(
        "p",
        { class: "muted line" },
        "The bucket has no policy. This example lets you read its objects; put in the name of another user.",
      ),
    editor("saveBucketPolicy", { bucket }, "Bucket policy", text ?? example, html("button", { class: "primary" }, "Save policy")),
  );
}

/** @param {string} bucket */
export function enforceOwnership(bucket) {
  const body = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
  return request("PUT", bucket, { ownershipControls: "" }, { body });
}

/** @param {string} bucket */
async function ownership(bucket) {
  const [rule] = children(await xml("GET", bucket, { ownershipControls: "" }).catch(unlessUnset), "Rule");
  const { isSingleAccount } = await json("GET", "ownership");
  const isEnforced = rule ? field(rule, "ObjectOwnership") === "BucketOwnerEnforced" : isSingleAccount;
  const question = "Turn off S3 ACLs in this bucket? What only an ACL allows will be denied, and so will uploads that set one.";
  const risk = isSingleAccount
    ? "can make objects public"
    : "may let a writer keep reading their uploads, and publish them, even after Revoke";
  const text = isEnforced ? "Objects belong to the bucket, and S3 ACLs are off." : `S3 ACLs are on. They ${risk}.`;
  return card(
    "Object Ownership",
    !isEnforced && button("Turn off ACLs", "enforceOwnership", { bucket }, question),
    html("p", { class: "muted" }, text),
  );
}

/** @param {string} bucket */
async function versioning(bucket) {
  const isOn = field(await xml("GET", bucket, { versioning: "" }), "Status") === "Enabled";
  const question = isOn ? undefined : "Enable versioning? It can later be suspended, but not switched off.";
  return card(
    "Versioning",
    button(isOn ? "Suspend" : "Enable", "setVersioning", { bucket, status: isOn ? "Suspended" : "Enabled" }, question),
    html(
      "p",
      { class: "muted" },
      isOn ? "Overwritten and deleted objects are kept as versions." : "Overwritten and deleted objects are not kept.",
    ),
  );
}

/** @type {(text: string, name: string, attributes: Record<string, string | number | undefined>) => Element} */
function numberField(text, name, attributes) {
  return html("label", {}, text, html("input", { name, type: "number", ...attributes }));
}

/** @type {(values: Record<string, string>) => Promise<unknown>} */
export function setQuota({ path = "", gibibytes, names }) {
  const limits = { bytes: gibibytes ? Math.round(Number(gibibytes) * GIB) : null, names: names ? Number(names) : null };
  return put(`quota?${new URLSearchParams({ path })}`, limits);
}

/** @param {string} bucket */
async function quota(bucket) {
  const [usage, mayManage] = await Promise.all([usageOf(bucket), managedVolume()]);
  const { "quota-bytes": space, "quota-used-bytes": used, "quota-names": names, "quota-used-names": usedNames = 0 } = usage;
  if (used === undefined) return card("Quota", null, empty("The Ozone Manager reports no usage for this bucket."));
  const lines = [
    `${bytes(used)} used of ${space ? bytes(space) : "unlimited space"}, with replicas, versions and parts.`,
    names ? `${number(usedNames)} of ${counted(names, "name")}.` : `${counted(usedNames, "name")}, without a limit.`,
    !mayManage && "An administrator can change the quota.",
  ];
  const change = form(
    "setQuota",
    { path: `/${usage.volume}/${bucket}` },
    numberField("Space (GiB)", "gibibytes", { min: 0, step: "any", placeholder: "Unlimited", value: space && space / GIB }),
    numberField("Names", "names", { min: 1, placeholder: "Unlimited", value: names }),
    html("button", {}, "Set quota"),
  );
  change.classList.add("fields");
  return card("Quota", null, html("p", { class: "muted" }, lines.filter(Boolean).join(" ")), mayManage && change);
}

/** @type {(values: Record<string, string>) => Promise<string | undefined>} */
export async function setObjectLock({ bucket = "", mode = "", days = "", isOn }) {
  if (mode && !days) throw new Error("a default retention needs a number of days");
  const period = counted(Number(days), "day");
  const effects = [
    !isOn && "Object Lock and versioning can never be switched off again.",
    mode === "GOVERNANCE" && `For ${period}, only users who may bypass governance can delete a new version.`,
    mode === "COMPLIANCE" && `For ${period}, nobody can delete a new version, not even an administrator.`,
    !mode && "New versions get no retention by default.",
  ];
  if (!confirmed(`Set Object Lock for ${bucket}? ${effects.filter(Boolean).join(" ")}`)) return undefined;
  if (!isOn) await setVersioning(bucket, "Enabled");
  const rule = mode && `<Rule><DefaultRetention><Mode>${escaped(mode)}</Mode><Days>${Number(days)}</Days></DefaultRetention></Rule>`;
  const body = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;
  await request("PUT", bucket, { "object-lock": "" }, { body });
  return "Saved the Object Lock settings.";
}

/** @type {(bucket: string, status: string) => Promise<unknown>} */
export function setVersioning(bucket, status) {
  const body = `<VersioningConfiguration><Status>${escaped(status)}</Status></VersioningConfiguration>`;
  return request("PUT", bucket, { versioning: "" }, { body });
}

/** @param {string} bucket */
async function objectLock(bucket) {
  const root = await xml("GET", bucket, { "object-lock": "" }).catch(unlessUnset);
  const [isOn, [rule]] = [field(root, "ObjectLockEnabled") === "Enabled", children(children(root, "Rule")[0], "DefaultRetention")];
  const [mode, days] = [field(rule, "Mode"), Number(field(rule, "Days")) || 365 * Number(field(rule, "Years"))];
  const modes = Object.entries({ None: "", Governance: "GOVERNANCE", Compliance: "COMPLIANCE" }).map(([text, value]) =>
    html("option", { value, selected: value === mode && "" }, text),
  );
  const change = form(
    "setObjectLock",
    { bucket, isOn: isOn ? "1" : "" },
    html("label", {}, "Default retention", html("select", { name: "mode" }, modes)),
    numberField("Days of retention", "days", { min: 1, value: days || undefined }),
    html("button", {}, isOn ? "Set retention" : "Enable Object Lock"),
  );
  change.classList.add("fields");
  const retention = mode ? `New versions are retained for ${counted(days, "day")}.` : "New versions get no retention by default.";
  const text = isOn ? `Object Lock is enabled. ${retention}` : "Object Lock keeps versions from being deleted. It is not enabled.";
  return card("Object Lock", null, html("p", { class: "muted" }, text), change);
}

/** @param {string} bucket */
async function incompleteUploads(bucket) {
  const root = await xml("GET", bucket, { uploads: "", "encoding-type": "url", "max-uploads": String(UPLOADS_SHOWN) });
  const abort = (/** @type {Element} */ row) => {
    const values = { path: `${bucket}/${decoded(row, "Key")}`, uploadId: field(row, "UploadId") };
    const question = `Abort the upload of ${values.path}? A client that is still sending it will fail.`;
    return html("div", { class: "actions" }, button("Abort", "abortUpload", values, question));
  };
  /** @type {Column<Element>[]} */
  const columns = [
    { title: "Object", cell: (row) => html("span", { class: "name" }, decoded(row, "Key")) },
    { title: "Started", cell: (row) => date(field(row, "Initiated")), isNumber: true, isMinor: true },
    { title: "Change", cell: abort, isNumber: true },
  ];
  const rows = children(root, "Upload");
  const note = `Their parts count toward the quota.${field(root, "IsTruncated") === "true" ? ` These are the first ${UPLOADS_SHOWN}.` : ""}`;
  const content = [table("Incomplete uploads", columns, rows), html("p", { class: "muted legend" }, note)];
  return card("Incomplete uploads", null, rows.length > 0 ? content : html("p", { class: "muted" }, "There are none."));
}

/** @param {string} bucket */
function removal(bucket) {
  const buttons = [button("Empty bucket", "deleteVersions", { bucket, folder: "" }), button("Delete bucket", "deleteBuckets", { bucket })];
  const text = "Emptying deletes all objects with all their versions. Only an empty bucket can be deleted.";
  return card("Deletion", html("div", { class: "actions" }, buttons), html("p", { class: "muted" }, text));
}

/** @type {(bucket: string) => Promise<Content>} */
export async function settings(bucket) {
  /** @type {(title: string) => (error: unknown) => Element} */
  const unreadable = (title) => (error) => card(title, null, failed("read the setting")(error));
  const text = me.needsLogin ? policyOf(bucket) : undefined;
  const open = "Anybody who reaches the gateway can read and write this bucket. Policies need `ozonide.s3.access.control`.";
  const [who, owner, space, versions, lock, rules, document, uploads] = await Promise.all([
    text?.then((it) => access(bucket, it)).catch(unreadable("Access")) ?? card("Access", null, html("p", {}, prose(open))),
    me.needsLogin && ownership(bucket).catch(unreadable("Object Ownership")),
    quota(bucket).catch(unreadable("Quota")),
    versioning(bucket).catch(unreadable("Versioning")),
    objectLock(bucket).catch(unreadable("Object Lock")),
    lifecycle(bucket).then((content) => card("Lifecycle", null, content), unreadable("Lifecycle")),
    text?.then((it) => policy(bucket, it), unreadable("Policy")),
    incompleteUploads(bucket).catch(unreadable("Incomplete uploads")),
  ]);
  return [who, owner, versions, html("div", { class: "halves" }, space, lock), rules, document, uploads, removal(bucket)];
}
