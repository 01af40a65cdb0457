// The settings of an S3 bucket: versioning, lifecycle rules and policy.

import { html } from "./dom.js";
import { counted, messageOf } from "./format.js";
import { children, field, request, user, xml } from "./s3.js";
import { badge, button, card, editor, empty, failed, form, table } from "./widgets.js";

/**
 * What a new rule can do, with the XML before and after its number of days.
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

/**
 * S3 reports a setting that is not set as an error.
 * @param {unknown} error
 */
function unset(error) {
  if (!/^NoSuch(BucketPolicy|LifecycleConfiguration)/.test(messageOf(error))) throw error;
  return undefined;
}

/** @param {string} bucket */
async function rulesOf(bucket) {
  return children(await xml("GET", bucket, { lifecycle: "" }).catch(unset), "Rule");
}

/** @type {(bucket: string, rules: string[]) => Promise<unknown>} */
function saveRules(bucket, rules) {
  if (rules.length === 0) return request("DELETE", bucket, { lifecycle: "" });
  return request("PUT", bucket, { lifecycle: "" }, { body: `<LifecycleConfiguration>${rules.join("")}</LifecycleConfiguration>` });
}

/** @param {Element} rule */
const asText = (rule) => new XMLSerializer().serializeToString(rule);

/** @type {(values: Record<string, string>) => Promise<unknown>} */
export async function addRule({ bucket = "", kind = "", prefix = "", days = "" }) {
  const [text, before, after] = RULES[kind] ?? [];
  if (kind === "expire" && !confirm(`Delete all objects in ${bucket}/${prefix} once they are ${counted(Number(days), "day")} old?`)) return;
  const escaped = (/** @type {string} */ value) => value.replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`);
  const id = escaped(`${text} ${prefix.slice(0, 100)} ${days}`.replace(/ +/g, " "));
  const rule = `<Rule><ID>${id}</ID><Status>Enabled</Status><Filter><Prefix>${escaped(prefix)}</Prefix></Filter>${before}${Number(days)}${after}</Rule>`;
  await saveRules(bucket, [...(await rulesOf(bucket)).map(asText), rule]);
  return "Added the rule.";
}

/** @type {(bucket: string, rule: string) => Promise<unknown>} */
export async function removeRule(bucket, rule) {
  return saveRules(
    bucket,
    (await rulesOf(bucket)).map(asText).filter((other) => other !== rule),
  );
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
  const rules = await rulesOf(bucket);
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

/** @param {string} bucket */
async function policy(bucket) {
  const text = (await request("GET", bucket, { policy: "" }).catch(unset))?.responseText;
  const statement = { Effect: "Allow", Principal: { AWS: user() }, Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` };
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

/** @type {(bucket: string) => Promise<Content>} */
export function settings(bucket) {
  return Promise.all([
    versioning(bucket).catch((error) => card("Versioning", null, failed("read the setting")(error))),
    lifecycle(bucket)
      .catch(failed("read the rules"))
      .then((content) => card("Lifecycle", null, content)),
    policy(bucket).catch((error) => card("Policy", null, failed("read the policy")(error))),
  ]);
}
