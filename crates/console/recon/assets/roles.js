// Roles, and the OpenID Connect providers that they can trust.

import { html } from "./dom.js";
import { policyCards, policyNames } from "./policies.js";
import { get } from "./server.js";
import { check } from "./verdicts.js";
import { button, card, editor, empty, input, list, matches, prose, table } from "./widgets.js";

/** @typedef {{name: string, arn: string, trust: string} & Holder} Role */
/** @typedef {{issuer: string, audiences: string[]}} Provider */

const EXAMPLE = { Version: "2012-10-17", Statement: [{ Effect: "Allow", Principal: { AWS: "USER" }, Action: "sts:AssumeRole" }] };

/** @type {() => Promise<{roles: Role[], providers: Provider[]}>} */
const all = () => get("roles");

/** @type {(query: URLSearchParams) => Promise<Content>} */
export async function roleCards(query) {
  const { roles, providers } = await all();
  /** @type {Column<Role>[]} */
  const columns = [
    {
      title: "Role",
      cell: ({ name }) => html("a", { href: `#/users?${new URLSearchParams({ role: name })}`, class: "node" }, name),
      order: (role) => role.name,
    },
    { title: "Policies", cell: policyNames },
  ];
  /** @type {Column<Provider>[]} */
  const ofProviders = [
    { title: "Issuer", cell: (row) => html("span", { class: "reason" }, row.issuer) },
    { title: "Audiences", cell: (row) => html("span", { class: "reason" }, row.audiences.join(", ") || "Any") },
  ];
  const controls = [input("role", "Name of a new role"), html("button", { class: "primary" }, "Add role")];
  const add = editor("addRole", {}, "Trust policy of a new role", JSON.stringify(EXAMPLE), controls);
  const shown = roles.filter((role) => matches(query, role.name));
  return [
    card("Roles", null, list("roles", columns, shown, query, "Role"), html("details", {}, html("summary", {}, "New role"), add)),
    providers.length > 0 &&
      card(
        "Identity providers",
        null,
        table("Identity providers", ofProviders, providers),
        html("p", { class: "muted legend" }, prose("Change them with `ozone admin provider`.")),
      ),
  ];
}

/** @type {(role: string, query: URLSearchParams, named: NamedPolicy[]) => Promise<Content>} */
export async function ofRole(role, query, named) {
  const found = (await all()).roles.find((it) => it.name === role);
  if (!found) return html("div", { class: "card" }, empty("This role does not exist."));
  const actions = html(
    "div",
    { class: "actions" },
    button("End sessions", "revokeRole", { role }, `End all sessions of ${role}? Whoever it trusts can begin new ones.`),
    button("Remove role", "removeRole", { role }, `Remove ${role}, and end its sessions? Its buckets stay.`),
  );
  const trust = editor("savePolicy", { change: "trust", role }, "Trust policy", found.trust, html("button", {}, "Save"));
  return [
    await check(query),
    card("Who may assume it", actions, html("p", { class: "line" }, html("code", {}, found.arn)), trust),
    policyCards("rolePolicy", { role }, found, named),
  ];
}
