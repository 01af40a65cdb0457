// S3 users, their groups and policies.

import { html } from "./dom.js";
import { counted } from "./format.js";
import { keyCards } from "./keys.js";
import { policyCards, policyNames } from "./policies.js";
import { ofRole, roleCards } from "./roles.js";
import { get } from "./server.js";
import { check } from "./verdicts.js";
import { badge, button, card, empty, failed, form, heading, input, list, matches, prose, search } from "./widgets.js";

/** @param {Record<string, string>} query */
const usersLink = (query) => `#/users?${new URLSearchParams(query)}`;

/** @type {(kind: "user" | "group", name: string) => Element} */
const link = (kind, name) => html("a", { href: usersLink({ [kind]: name }), class: "node" }, name);

/** @type {(kind: "user" | "group", names: string[]) => Content} */
const links = (kind, names) =>
  names.length > 0
    ? html(
        "div",
        { class: "links" },
        names.map((name) => link(kind, name)),
      )
    : "–";

/** @type {(user: Identity) => Content} */
const marks = ({ isAdministrator, isDisabled }) => [
  isAdministrator && [" ", badge("neutral", "Administrator")],
  isDisabled && [" ", badge("warning", "Disabled")],
];

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function usersPage(query) {
  /** @type {{users: Identity[], groups: Identity[], namedPolicies: NamedPolicy[], areVerified: boolean}} */
  const { users, groups, namedPolicies, areVerified } = await get("users");
  const [user, group, role] = [query.get("user"), query.get("group"), query.get("role")];
  const members = (/** @type {string} */ name) => users.filter((it) => it.groups.includes(name)).map((it) => it.name);
  const unverified =
    !areVerified &&
    html(
      "p",
      { class: "notice warning" },
      prose("Access keys and policies have no effect until the gateways have `ozonide.s3.access.control`."),
    );
  if (user || group || role) {
    const title = role ? `Role ${role}` : user === "*" ? "Anonymous clients" : (user ?? `Group ${group}`);
    const found = user ? users.find((it) => it.name === user) : groups.find((it) => it.name === group);
    const content = role
      ? await ofRole(role, query, namedPolicies)
      : user
        ? await ofUser(user, found, query, namedPolicies)
        : ofGroup(group ?? "", found, members(group ?? ""), namedPolicies);
    return {
      title,
      content: [
        html("p", { class: "trail" }, html("a", { href: "#/users" }, "Users"), " / "),
        heading(title, found && marks(found)),
        unverified,
        content,
      ],
    };
  }
  /** @type {Column<Identity>[]} */
  const userColumns = [
    {
      title: "User",
      cell: (row) => [link("user", row.name), marks(row)],
      order: (row) => row.name,
    },
    { title: "Groups", cell: (row) => links("group", row.groups) },
    { title: "Policies", cell: policyNames },
  ];
  /** @type {Column<string>[]} */
  const groupColumns = [
    { title: "Group", cell: (name) => link("group", name), order: (name) => name },
    { title: "Members", cell: (name) => counted(members(name).length, "user") },
    { title: "Policies", cell: (name) => policyNames(groups.find((it) => it.name === name)) },
  ];
  const groupNames = [...new Set([...groups.map((it) => it.name), ...users.flatMap((it) => it.groups)])].filter((it) => matches(query, it));
  const shown = users.filter((it) => matches(query, it.name, ...it.groups));
  const add = form("addUser", {}, input("user", "Name of a new user"), html("button", { class: "primary" }, "Add"));
  const content = [
    heading("Users", search("filter", "User or group", query)),
    unverified,
    card("Users", add, list("users", userColumns, shown, query, "User")),
    card(
      "Groups",
      null,
      list("groups", groupColumns, groupNames, query, "Group"),
      html("p", { class: "muted legend" }, "To create a group, add a user to it on the user's page."),
    ),
    await roleCards(query).catch((error) => card("Roles", null, failed("list the roles")(error))),
  ];
  return { title: "Users", content };
}

/** @type {(user: string, found: Identity | undefined, query: URLSearchParams, named: NamedPolicy[]) => Promise<Content>} */
async function ofUser(user, found, query, named) {
  if (user === "*") return check(query);
  if (!found) return html("div", { class: "card" }, empty("This user does not exist."));
  const call = `keys?${new URLSearchParams({ user })}`;
  const join = form("joinGroup", { user }, input("group", "Name of a group"), html("button", {}, "Join"));
  const groups = found.groups.map((group) => html("li", {}, link("group", group), button("Leave", "leaveGroup", { user, group })));
  const key = html(
    "div",
    { class: "actions start" },
    button("Renew secret", "renewSecret", { user }, `Replace the secret of the access key ${user}? The old one stops working.`),
    found.isDisabled
      ? button("Enable user", "enableUser", { user })
      : button("Disable user", "disableUser", { user }, `Disable ${user}? All their access keys, sessions and shared links stop working.`),
    button("Remove user", "removeUser", { user }, `Remove ${user}, with their access keys and policies? Their buckets stay.`),
  );
  return [
    await check(query),
    html(
      "div",
      { class: "halves" },
      card("Groups", join, groups.length > 0 ? html("ul", { class: "rows" }, groups) : empty("The user is in no group.")),
      card(
        "User",
        null,
        html("p", { class: "muted line" }, "Renewing replaces the secret of the key with the user's name. A secret is shown only once."),
        key,
      ),
    ),
    keyCards(call, await get(call).catch((error) => error)),
    policyCards("userPolicy", { user }, found, named),
  ];
}

/** @type {(group: string, found: Identity | undefined, members: string[], named: NamedPolicy[]) => Content} */
function ofGroup(group, found, members, named) {
  const add = form("joinGroup", { group }, input("user", "Name of a user"), html("button", {}, "Add"));
  const rows = members.map((user) => html("li", {}, link("user", user), button("Remove", "leaveGroup", { user, group })));
  return [
    card("Members", add, rows.length > 0 ? html("ul", { class: "rows" }, rows) : empty("The group has no members.")),
    policyCards("groupPolicy", { group }, found, named),
  ];
}
