// The access keys of a user.

import { html } from "./dom.js";
import { date } from "./format.js";
import { me } from "./me.js";
import { get } from "./server.js";
import { badge, button, card, empty, failed, form, heading, table } from "./widgets.js";

const LIFETIMES = { Never: "", "In 1 day": "1d", "In 30 days": "30d", "In 90 days": "90d", "In 1 year": "365d" };
const LEVELS = { "As the user, or by the policy below": "", "Read-only": "read-only", "Read and write": "read-write" };
const LIMITED =
  "A key that expires or has limited permissions opens only the data in this console. It cannot create or rotate keys, or open an administrator's pages. Keep one key without limits for that.";

/** @type {(text: string, name: string, choices: Record<string, string>) => Element} */
function choice(text, name, choices) {
  const options = Object.entries(choices).map(([text, value]) => html("option", { value }, text));
  return html("label", {}, text, html("select", { name }, options));
}

/** @param {AccessKey} key */
function state({ isExpired, isDisabled }) {
  return isExpired ? badge("neutral", "Expired") : isDisabled ? badge("warning", "Disabled") : badge("ok", "Active");
}

/** @type {(call: string, keys: AccessKey[]) => Content} */
function listing(call, keys) {
  const actions = (/** @type {AccessKey} */ { id, isDisabled }) => {
    const effect = id === me.accessKey ? "You are logged in with it." : "Clients that use it will fail.";
    return html(
      "div",
      { class: "actions" },
      isDisabled
        ? button("Enable", "changeKey", { call, change: "enable", id })
        : button("Disable", "changeKey", { call, change: "disable", id }, `Disable the access key ${id}? ${effect}`),
      button("Remove", "changeKey", { call, change: "remove", id }, `Remove the access key ${id}? ${effect}`),
    );
  };
  /** @type {Column<AccessKey>[]} */
  const columns = [
    { title: "Access key", cell: (key) => [html("code", {}, key.id), html("div", { class: "muted reason" }, key.description)] },
    { title: "State", cell: state },
    { title: "Expires", cell: (key) => date(key.expiresMs) || "Never", isMinor: true },
    { title: "Last used", cell: (key) => date(key.lastUsedMs) || "–", isMinor: true },
    {
      title: "Permissions",
      cell: ({ policy }) => (policy ? html("details", {}, html("summary", {}, "Limited"), html("p", { class: "reason" }, policy)) : "All"),
      isMinor: true,
    },
    { title: "Actions", cell: actions, isNumber: true },
  ];
  return keys.length > 0 ? table("Access keys", columns, keys) : empty("There are no access keys.");
}

/** @param {string} call */
function creation(call) {
  const text = (/** @type {string} */ title, /** @type {string} */ name, placeholder = "") =>
    html("label", {}, title, html("input", { name, placeholder, autocapitalize: "none" }));
  const policy = html("textarea", { name: "policy", rows: 6, spellcheck: "false", "aria-label": "Policy of the key" });
  const element = form(
    "addKey",
    { call },
    html("div", { class: "fields" }, text("Description", "description"), choice("Expires", "expires", LIFETIMES)),
    html(
      "div",
      { class: "fields" },
      choice("Permissions", "level", LEVELS),
      text("Only in bucket", "bucket", "All buckets"),
      text("Only in folder", "folder", "All folders"),
    ),
    html("details", {}, html("summary", {}, "Policy"), policy),
    html("p", { class: "muted" }, LIMITED),
    html("div", { class: "actions start" }, html("button", { class: "primary" }, "Create access key")),
  );
  element.classList.add("editor");
  return element;
}

/** @type {(call: string, keys: AccessKey[] | Error) => Content} */
export function keyCards(call, keys) {
  const advice =
    "To rotate a key, create another, move the clients to it, disable the old one, and then remove it. A change applies within 10 seconds.";
  if (keys instanceof Error) return card("Access keys", null, failed("list the access keys")(keys));
  return [
    card("Access keys", null, listing(call, keys), html("p", { class: "muted legend" }, advice)),
    card("New access key", null, creation(call)),
  ];
}

/** @type {() => Promise<Page>} */
export async function keysPage() {
  return { title: "Access keys", content: [heading(`Access keys of ${me.user}`), keyCards("own-keys", await get("own-keys"))] };
}
