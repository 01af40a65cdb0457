// The users, groups and roles whose own policies give them access to a bucket.

import { html } from "./dom.js";
import { me } from "./me.js";
import { onlyReads, statementsOf } from "./policies.js";
import { get } from "./server.js";

const ARN = "arn:aws:s3:::";

/**
 * Whether a resource can name the bucket, or objects in it. A variable can stand for anything.
 * @type {(resource: string, bucket: string) => boolean}
 */
function reaches(resource, bucket) {
  const [name = ""] = resource.replace(ARN, "").split("/");
  const pattern = name.replace(/\$\{.*?\}/g, "*").replace(/[^\w-]/g, (it) => ({ "*": ".*", "?": "." })[it] ?? `\\${it}`);
  return new RegExp(`^${pattern}$`).test(bucket);
}

/** @type {(document: string, bucket: string) => string | undefined} */
function granted(document, bucket) {
  const resources = (/** @type {Record<string, any>} */ it) => [it.Resource ?? "*"].flat().filter((name) => reaches(String(name), bucket));
  const statements = statementsOf(document).filter((it) => it.Effect === "Allow" && resources(it).length > 0);
  const changing = statements.filter((it) => !onlyReads(it));
  const places = (changing.length > 0 ? changing : statements).flatMap(resources).map((it) => String(it).replace(ARN, ""));
  const folders = [...new Set(places.filter((it) => it.includes("/")))];
  return statements.length > 0 ? `${changing.length > 0 ? "changes" : "reads"} ${folders.join(", ") || bucket}` : undefined;
}

/** @type {(bucket: string) => Promise<Content>} */
export async function otherGrants(bucket) {
  const note = (/** @type {string} */ text) => html("p", { class: "muted legend" }, text);
  if (!me.pages.users) return note("The policies of users, groups and roles can grant more. Only an administrator sees those here.");
  /** @type {[{users: Identity[], groups: Identity[], namedPolicies: NamedPolicy[]}, {roles: (Holder & {name: string})[]}]} */
  const [{ users, groups, namedPolicies }, { roles }] = await Promise.all([get("users"), get("roles")]);
  /** @type {(kind: string, holder: Holder & {name: string}, members?: string) => Element[]} */
  const rowsOf = (kind, { name, policies, attachedPolicies }, members = "") => {
    const attached = namedPolicies.filter((it) => attachedPolicies.includes(it.name)).map((it) => [it.name, it.document]);
    return [...Object.entries(policies), ...attached].flatMap(([policy, document = ""]) => {
      const [what, href] = [granted(document, bucket), `#/users?${new URLSearchParams({ [kind]: name })}`];
      const link = html("a", { href, class: "node" }, kind === "user" ? name : `${kind} ${name}`);
      return what
        ? [html("li", {}, html("span", {}, link, " ", html("span", { class: "muted" }, `${members}${what}, by the policy ${policy}`)))]
        : [];
    });
  };
  const members = (/** @type {string} */ group) => users.filter((it) => it.groups.includes(group)).map((it) => it.name);
  const rows = [
    ...users.flatMap((it) => rowsOf("user", it)),
    ...groups.flatMap((it) => rowsOf("group", it, `(${members(it.name).join(", ")}) `)),
    ...roles.flatMap((it) => rowsOf("role", it)),
  ];
  return [
    rows.length > 0 && html("ul", { class: "rows below", "aria-label": "Access by other policies" }, rows),
    note("Administrators and the bucket's owner have access too. A Deny overrides each of these grants."),
  ];
}
