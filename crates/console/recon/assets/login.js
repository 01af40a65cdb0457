// The login page, and the ways to log in and out.

import { html } from "./dom.js";
import { dropToken, hasToken, keepToken, me, token } from "./me.js";
import { get, put, Rejection, send } from "./server.js";
import { hasActiveTransfers } from "./transfers.js";
import { form, prose } from "./widgets.js";

/** The storage key of a single sign-on attempt, which the tab keeps while the visitor is at the provider. */
const ATTEMPT = "ozonide.attempt";
/** The storage key that marks a logout. Without it, Kerberos would log the visitor in again at once. */
const LOGGED_OUT = "ozonide.logged-out";

/** The URL of the page without its query, as it is registered at the provider. */
const ownAddress = () => new URL(".", location.href).href;

/** @type {(id: string, text: string, attributes: Record<string, string>) => Content} */
const field = (id, text, attributes) => [html("label", { for: id }, text), html("input", { id, required: "", ...attributes })];

/** @type {(title: string, reason?: string) => Page} */
export function loginPage(title, reason) {
  const hasOthers = me.hasSingleSignOn || me.hasKerberos || me.hasKeyFiles;
  const kerberos = form(
    "logInByKerberos",
    {},
    html("button", { class: "primary" }, "Log in with Kerberos"),
    html("p", { class: "muted" }, prose("Get a ticket with `kinit`, and allow SPNEGO for this host in your browser.")),
  );
  const keyFile = form(
    "logInByKeyFile",
    {},
    field("header", "Authorization header", { name: "header", type: "password", autocomplete: "off" }),
    html("p", { class: "muted" }, prose("Paste the line that `ozone keys header` prints. It is valid for five minutes.")),
    html("button", { class: "primary" }, "Log in with a key file"),
  );
  const accessKey = form(
    "logInByKey",
    {},
    field("access-key", "Access key", { name: "accessKey", autocomplete: "username", autocapitalize: "none" }),
    field("secret", "Secret", { name: "secret", type: "password", autocomplete: "current-password" }),
    html("button", { class: !hasOthers && "primary" }, "Log in"),
  );
  const content = html(
    "div",
    { class: "card login" },
    html("h1", {}, title),
    reason && html("p", { class: "muted" }, reason),
    me.hasSingleSignOn && form("logInBySso", {}, html("button", { class: "primary" }, "Log in with single sign-on")),
    me.hasKerberos && kerberos,
    me.hasKeyFiles && keyFile,
    accessKey,
  );
  return { title: "Log in", content };
}

/** Asks the server who the visitor is. With a Kerberos ticket, they need no login page. */
export async function identify(triesKerberos = false) {
  const sent = token();
  Object.assign(me, await get("me"));
  if (me.user !== null) return;
  dropToken(sent);
  if (triesKerberos && me.hasKerberos && !sessionStorage.getItem(LOGGED_OUT)) await logInByKerberos().catch(() => {});
}

/** @param {Record<string, string>} response */
async function begin({ token = "" }) {
  if (hasToken()) await send("DELETE", "session");
  keepToken(token);
  sessionStorage.removeItem(LOGGED_OUT);
  await identify();
}

/** @type {(headers: Record<string, string>, rejected: string) => Promise<void>} */
async function logInAsPrincipal(headers, rejected) {
  const response = await send("POST", "session", headers).catch((error) => {
    throw error instanceof Rejection && error.status === 401 ? new Error(rejected) : error;
  });
  await begin(await response.json());
}

export function logInByKerberos() {
  return logInAsPrincipal({}, "the browser has sent no Kerberos ticket");
}

/** @param {Record<string, string>} values */
export async function logInByKeyFile({ header = "" }) {
  const [Authorization] = header.match(/Bearer [!-~]+/) ?? [];
  if (!Authorization) throw new Error("the line must contain the word Bearer and the token after it");
  await logInAsPrincipal({ Authorization }, "the header is invalid or has expired");
}

/** @param {Record<string, string>} values */
export async function logInByKey({ accessKey = "", secret = "" }) {
  await begin(await put("s3/session", { accessKey: accessKey.trim(), secret: secret.trim() }));
}

/** @param {boolean} hasBasicScopes */
async function goToProvider(hasBasicScopes) {
  const { attempt, url = "" } = await put("sso/attempt", { redirect: ownAddress(), hasBasicScopes });
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ attempt, place: location.hash, hasBasicScopes }));
  location.assign(url);
}

export function logInBySso() {
  return goToProvider(false);
}

/** @param {string} role */
export async function takeRole(role) {
  if (hasActiveTransfers()) throw new Error("transfers are running under the present role");
  await put("sso/role", { role });
}

/** Completes a login by single sign-on, if the provider has redirected the browser here. */
export async function returnFromProvider() {
  const query = Object.fromEntries(new URLSearchParams(location.search));
  if (!query.state) return;
  const { attempt, place = "", hasBasicScopes } = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "{}");
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, "", ownAddress() + place);
  if (!attempt) throw new Error("it was begun in another window; try again");
  if (query.error === "invalid_scope" && !hasBasicScopes) return goToProvider(true);
  if (!query.code) throw new Error(`the provider returned ${query.error} ${query.error_description ?? ""}`);
  await begin(await put("sso/session", { attempt, redirect: ownAddress(), hasBasicScopes, state: query.state, code: query.code }));
}

/** Logs out. A login by single sign-on is also ended at the provider, or else the next visitor of this browser would get it back. */
export async function logOut() {
  const sent = token();
  sessionStorage.setItem(LOGGED_OUT, "1");
  const response = await send("DELETE", me.role ? "sso/session" : "session").catch(() => {});
  dropToken(sent);
  const { url, error } = response?.status === 200 ? await response.json() : { url: null, error: null };
  if (error) throw new Error(error);
  if (url) location.assign(url);
}
