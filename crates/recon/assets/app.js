// Chooses the page by the address, and refreshes it while it is visible.

import { submit } from "./changes.js";
import { containerPage, containersPage } from "./containers.js";
import { dataPage } from "./data.js";
import { datanodePage, datanodesPage, disksPage } from "./datanodes.js";
import { html, update } from "./dom.js";
import { clock, counted, messageOf } from "./format.js";
import { loginPage, submitLogin } from "./login.js";
import { overviewPage } from "./overview.js";
import { pipelinesPage } from "./pipelines.js";
import * as s3 from "./s3.js";
import { get, hasSession, logOut, Rejection } from "./server.js";
import { badge, here, toneOf } from "./widgets.js";

const REFRESH_MS = 2500;
const PAGES = new Map([
  ["", overviewPage],
  ["datanodes", datanodesPage],
  ["datanodes/", datanodePage],
  ["disks", disksPage],
  ["pipelines", pipelinesPage],
  ["containers", containersPage],
  ["containers/", containerPage],
]);

const element = (/** @type {string} */ selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
const main = element("main");

/** Counts refreshes, so that a slow one cannot replace the result of a later one. */
let turn = 0;
let timer = 0;
/** The page changes only when the visitor acts. */
let isWaiting = false;
let loginError = "";
/** @type {string | undefined} */
let shownPlace;

/** @type {(title: string, message: string) => Page} */
function failurePage(title, message) {
  return {
    title,
    content: html("section", { class: "card health critical" }, html("h1", {}, title), html("p", { class: "muted" }, message)),
  };
}

/** @type {(section: string, id: string, query: URLSearchParams) => Promise<{page: Page, status: Content, cluster?: Cluster, waits?: boolean}>} */
async function load(section, id, query) {
  // The data pages are for all users, and load only on request.
  if (section === "data") return { page: await dataPage(query), status: null, waits: true };
  /** @type {Cluster} */
  let cluster;
  try {
    cluster = await get("cluster");
  } catch (error) {
    if (!(error instanceof Rejection)) {
      const page = failurePage("The console does not respond", "The state of the cluster is unknown. This page keeps trying.");
      return { page, status: badge("critical", "Disconnected") };
    }
    if (error.status === 401) return { page: loginPage(error.wantsKerberos, loginError), status: null, waits: true };
    return { page: failurePage(error.status === 403 ? "Access denied" : "Failed to examine the cluster", error.message), status: null };
  }
  const status = badge(toneOf(cluster.status), cluster.problems.length === 0 ? "Healthy" : counted(cluster.problems.length, "problem"));
  const render = PAGES.get(id ? `${section}/` : section);
  if (!render) return { page: failurePage("Page not found", "Choose a page above."), status, cluster };
  const page = await render({ cluster, id, query }).catch((error) => failurePage("Failed to load this page", messageOf(error)));
  return { page, status, cluster };
}

async function refresh() {
  clearTimeout(timer);
  const own = ++turn;
  const [path = "", search] = location.hash.replace(/^#\/?/, "").split("?");
  const [section = "", id = ""] = path.split("/");
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.getAttribute("href") === `#/${section}` ? "page" : null;
  }
  const place = section === "data" ? location.hash : path;
  const isNewPage = place !== shownPlace;
  main.ariaBusy = String(isNewPage);
  const { page, status, cluster, waits } = await load(section, id, new URLSearchParams(search));
  if (own !== turn) return;

  if (isNewPage || section === "data") main.replaceChildren();
  update(main, page.content);
  update(element("#status"), status && html("a", { href: "#/" }, status));
  update(element("footer"), cluster && `Ozonide ${cluster.version} · state of ${clock(cluster.timeMs)}`);
  element("#logout").hidden = !hasSession() && !s3.user();
  document.title = `${cluster?.problems.length ? `(${cluster.problems.length}) ` : ""}${page.title} · Ozonide`;
  main.ariaBusy = "false";
  if (isNewPage && shownPlace !== undefined) {
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  shownPlace = place;
  isWaiting = waits ?? false;
  if (!isWaiting && !document.hidden) timer = setTimeout(refresh, REFRESH_MS);
}

main.addEventListener("submit", async (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const values = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  if (form.id === "login") {
    loginError = await submitLogin(values.header ?? "");
    form.reset();
    await refresh();
  } else if (form.dataset.action) {
    await submit(form, values, refresh);
  } else {
    location.hash = here({ ...values, page: "" });
  }
});
element("#logout").addEventListener("click", () => Promise.allSettled([logOut(), s3.logOut()]).then(refresh));
addEventListener("hashchange", refresh);
document.addEventListener("visibilitychange", () => document.hidden || isWaiting || refresh());
await refresh();
