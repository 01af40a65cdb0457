// The page for a visitor without credentials.

import { html } from "./dom.js";
import { logIn, Rejection } from "./server.js";
import { prose } from "./widgets.js";

/** @type {(wantsKerberos: boolean, error: string) => Page} */
export function loginPage(wantsKerberos, error) {
  const kerberos =
    "This cluster uses Kerberos. Get a ticket with `kinit`, allow SPNEGO for this host in your browser, and reload the page.";
  const form = html(
    "form",
    { id: "login" },
    html(
      "p",
      {},
      prose("Run `ozone keys header` with your key file, and paste the line that it prints. The line is valid for five minutes."),
    ),
    html("label", { for: "header" }, "Authorization header"),
    html("input", { id: "header", name: "header", type: "password", autocomplete: "off", required: "" }),
    html("p", { role: "alert", class: "error" }, error),
    html("button", { class: "primary" }, "Log in"),
    html("p", { class: "muted" }, "You can also ", html("a", { href: "#/data" }, "browse data"), " with an S3 access key."),
  );
  const content = html("div", { class: "card login" }, html("h1", {}, "Log in"), wantsKerberos ? html("p", {}, prose(kerberos)) : form);
  return { title: "Log in", content };
}

/**
 * Returns why the login failed, or an empty string.
 * @param {string} line
 */
export async function submitLogin(line) {
  const [authorization] = line.match(/Bearer [!-~]+/) ?? [];
  if (!authorization) return "Login failed: the line must contain the word Bearer and the token after it.";
  try {
    await logIn(authorization);
    return "";
  } catch (error) {
    if (!(error instanceof Rejection)) return "Login failed: the console does not respond.";
    return `Login failed: ${error.status === 401 ? "the header is invalid or has expired" : error.message}.`;
  }
}
