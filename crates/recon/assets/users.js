// S3 users, their groups and policies, and why a request is allowed or denied.

import { html } from "./dom.js";
import { counted } from "./format.js";
import { get } from "./server.js";
import { badge, button, card, editor, empty, failed, form, heading, input, list, matches, prose, search } from "./widgets.js";

const ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket", "s3:GetObjectVersion", "s3:PutBucketPolicy"];
const EXAMPLE = { Version: "2012-10-17", Statement: [{ Effect: "Allow", Action: ["s3:GetObject"], Resource: "arn:aws:s3:::BUCKET/*" }] };

/** @param {Record<string, string>} query */
const usersLink = (query) => `#/users?${new URLSearchParams(query)}`;

/** @type {(user: string, path: string) => string} */
export function decisionLink(user, path) {
  return usersLink({ user, action: "s3:GetObject", path });
}

/** @param {boolean | null} isAllowed */
export function verdict(isAllowed) {
  return isAllowed === null ? badge("neutral", "Undecided") : isAllowed ? badge("ok", "Allowed") : badge("critical", "Denied");
}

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

/** @type {(query: URLSearchParams) => Promise<Page>} */
export async function usersPage(query) {
  /** @type {{users: Identity[], groups: Identity[], areVerified: boolean}} */
  const { users, groups, areVerified } = await get("users");
  const [user, group] = [query.get("user"), query.get("group")];
  const members = (/** @type {string} */ name) => users.filter((it) => it.groups.includes(name)).map((it) => it.name);
  const unverified =
    !areVerified &&
    html(
      "p",
      { class: "notice warning" },
      prose("Access keys and policies have no effect until the gateways have `ozonide.s3.access.control`."),
    );
  if (user || group) {
    const title = user ?? `Group ${group}`;
    const found = user ? users.find((it) => it.name === user) : groups.find((it) => it.name === group);
    const content = user ? await ofUser(user, found, query) : ofGroup(group ?? "", found?.policies ?? {}, members(group ?? ""));
    return {
      title,
      content: [html("p", { class: "trail" }, html("a", { href: "#/users" }, "Users"), " / "), heading(title), unverified, content],
    };
  }
  const policyNames = (/** @type {Identity | undefined} */ it) =>
    html("span", { class: "reason" }, Object.keys(it?.policies ?? {}).join(", ") || "–");
  /** @type {Column<Identity>[]} */
  const userColumns = [
    { title: "Access key", cell: (row) => link("user", row.name), order: (row) => row.name },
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
    card("Access keys", add, list("users", userColumns, shown, query, "Access key")),
    card(
      "Groups",
      null,
      list("groups", groupColumns, groupNames, query, "Group"),
      html("p", { class: "muted legend" }, "To create a group, add a user to it on the user's page."),
    ),
  ];
  return { title: "Users", content };
}

/** @type {(user: string, found: Identity | undefined, query: URLSearchParams) => Promise<Content>} */
async function ofUser(user, found, query) {
  if (!found) return html("div", { class: "card" }, empty("This user has no access key."));
  const join = form("joinGroup", { user }, input("group", "Name of a group"), html("button", {}, "Join"));
  const groups = found.groups.map((group) => html("li", {}, link("group", group), button("Leave", "leaveGroup", { user, group })));
  const key = html(
    "div",
    { class: "actions start" },
    button("Renew secret", "renewSecret", { user }, `Replace the secret of ${user}? The old one stops working.`),
    button("Remove user", "removeUser", { user }, `Remove ${user}, with their access key and policies? Their buckets stay.`),
  );
  return [
    await check(query),
    html(
      "div",
      { class: "halves" },
      card("Groups", join, groups.length > 0 ? html("ul", { class: "rows" }, groups) : empty("The user is in no group.")),
      card(
        "Access key",
        null,
        html("p", { class: "muted line" }, "A secret is shown only once. Gateways apply a change within 10 seconds."),
        key,
      ),
    ),
    policies("userPolicy", { user }, found.policies),
  ];
}

/** @type {(group: string, documents: Record<string, string>, members: string[]) => Content} */
function ofGroup(group, documents, members) {
  const add = form("joinGroup", { group }, input("user", "Name of a user"), html("button", {}, "Add"));
  const rows = members.map((user) => html("li", {}, link("user", user), button("Remove", "leaveGroup", { user, group })));
  return [
    card("Members", add, rows.length > 0 ? html("ul", { class: "rows" }, rows) : empty("The group has no members.")),
    policies("groupPolicy", { group }, documents),
  ];
}

/** @type {(change: string, whose: Record<string, string>, documents: Record<string, string>) => Content} */
function policies(change, whose, documents) {
  const existing = Object.entries(documents).map(([name, text]) => {
    const values = { change, ...whose, name };
    const edit = editor("savePolicy", values, `Document of ${name}`, text, html("button", {}, "Save"));
    return card(`Policy ${name}`, button("Remove policy", "removePolicy", values, `Remove the policy ${name}?`), edit);
  });
  const controls = [input("name", "Name of the policy"), html("button", { class: "primary" }, "Attach")];
  return [
    existing,
    card("New policy", null, editor("savePolicy", { change, ...whose }, "Document of a new policy", JSON.stringify(EXAMPLE), controls)),
  ];
}

/** @type {(query: URLSearchParams) => Promise<Content>} */
async function check(query) {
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
  const show = (/** @type {{isAllowed: boolean | null, reason: string, details: string[]}} */ { isAllowed, reason, details }) =>
    html(
      "div",
      { class: "decision" },
      html("p", {}, verdict(isAllowed), " ", prose(reason)),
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
