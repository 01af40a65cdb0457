// Chooses the page by the address, and refreshes it while it is visible.

import { activityPage } from "./activity.js";
import { attempt, submit } from "./changes.js";
import { containerPage, containersPage } from "./containers.js";
import { dataPage } from "./data.js";
import { datanodePage, datanodesPage, disksPage } from "./datanodes.js";
import { html, spelledOut, update } from "./dom.js";
import { clock, counted, messageOf } from "./format.js";
import { keysPage } from "./keys.js";
import { identify, loginPage, logOut, returnFromProvider, takeRole } from "./login.js";
import { me } from "./me.js";
import { overviewPage } from "./overview.js";
import { pipelinesPage } from "./pipelines.js";
import { get, Rejection } from "./server.js";
import { endTransfers } from "./transfers.js";
import { usersPage } from "./users.js";
import { volumesPage } from "./volumes.js";
import { badge, here, toneOf } from "./widgets.js";

const REFRESH_MS = 2500;
const PARTIAL_REFRESH_MS = 400;
const PAGES = new Map([
  ["", overviewPage],
  ["datanodes", datanodesPage],
  ["datanodes/", datanodePage],
  ["disks", disksPage],
  ["pipelines", pipelinesPage],
  ["containers", containersPage],
  ["containers/", containerPage],
  ["activity", activityPage],
]);
/** These pages have forms, are open to other users than administrators, and load only on request. */
const STILL_PAGES = new Map([
  ["data", dataPage],
  ["volumes", volumesPage],
  ["users", usersPage],
  ["keys", keysPage],
]);

const element = (/** @type {string} */ selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
const main = element("main");

/** Counts refreshes, so that a slow one cannot replace the result of a later one. */
let turn = 0;
let timer = 0;
/** The page changes only when the visitor acts. */
let isWaiting = false;
/** A request to S3 has found that the login has ended. */
let isUnauthorized = false;
/** @type {string | undefined} */
let shownPlace;
/** @type {string | null} */
let shownUser = null;

/** @type {(title: string, message: string) => Page} */
function failurePage(title, message) {
  return {
    title,
    content: html("section", { class: "card health critical" }, html("h1", {}, title), html("p", { class: "muted" }, message)),
  };
}

/** @type {(error: unknown, title: string) => Page} */
function rejectionPage(error, title) {
  if (!(error instanceof Rejection)) return failurePage(title, messageOf(error));
  if (error.status === 401) return loginPage("Log in");
  return failurePage({ 403: "Access denied", 404: "Not found" }[error.status] ?? title, error.message);
}

/** @param {string} section */
function isOpen(section) {
  return me.pages[/** @type {keyof Me["pages"]} */ (STILL_PAGES.has(section) ? section : "cluster")];
}

/** The address without a page leads administrators to the overview, and other users to their data. */
function land() {
  const isPassed = me.user !== null && (location.hash === "#/login" || (location.hash === "#/" && !me.pages.cluster));
  if (!["", "#"].includes(location.hash) && !isPassed) return;
  const place = me.user === null || (me.pages.cluster && me.pages.volumes) ? "#/" : "#/data";
  if (me.user !== null || !me.needsLogin) history.replaceState(null, "", place);
}

function roleChoice() {
  const options = me.roles.map((value) => html("option", { value, selected: value === me.role && "" }, value));
  return options.length > 1 ? html("select", { "aria-label": "Role" }, options) : me.role;
}

/** @param {string} section */
function showHeader(section) {
  // Ordinary users pass the login page, which therefore offers only the overview of the operators' pages.
  const isAtLogin = main.querySelector(".login") !== null;
  for (const link of /** @type {NodeListOf<HTMLAnchorElement>} */ (document.querySelectorAll("nav a"))) {
    const own = link.hash.slice(2);
    link.ariaCurrent = own === section && location.hash !== "" ? "page" : null;
    link.hidden = (!isOpen(own) && !(own === "data" && me.pages.cluster)) || (isAtLogin && PAGES.has(own) && own !== "");
  }
  update(element("#user"), me.user && [me.user, me.role && html("span", { class: "muted" }, " as ", roleChoice())]);
  for (const choice of element("#user").querySelectorAll("select")) choice.value = me.role ?? "";
  element("#logout").hidden = me.user === null;
  element("#login").hidden = me.user !== null || !me.needsLogin || isAtLogin;
}

/** @type {(section: string, id: string, query: URLSearchParams) => Promise<{page: Page, status: Content, cluster?: Cluster, waits?: boolean}>} */
async function load(section, id, query) {
  if (me.user === null && (section === "login" || (me.needsLogin && (location.hash === "" || !isOpen(section)))))
    return { page: loginPage("Log in"), status: null, waits: true };
  if (!isOpen(section)) return { page: failurePage("Access denied", `This page is not open to ${me.user}.`), status: null, waits: true };
  const still = STILL_PAGES.get(section);
  if (still) {
    isUnauthorized = false;
    const page = await still(query).catch((error) => rejectionPage(error, "Failed to load this page"));
    return { page: isUnauthorized ? loginPage("Log in") : page, status: null, waits: true };
  }
  /** @type {Cluster} */
  let cluster;
  try {
    cluster = await get("cluster");
  } catch (error) {
    if (!(error instanceof Rejection)) {
      const page = failurePage("The console does not respond", "The state of the cluster is unknown. This page keeps trying.");
      return { page, status: badge("critical", "Disconnected") };
    }
    return { page: rejectionPage(error, "Failed to examine the cluster"), status: null, waits: error.status === 401 };
  }
  const status = badge(toneOf(cluster.status), cluster.problems.length === 0 ? "Healthy" : counted(cluster.problems.length, "problem"));
  const render = PAGES.get(id ? `${section}/` : section);
  if (!render) return { page: failurePage("Page not found", "Choose a page above."), status, cluster };
  const page = await render({ cluster, id, query }).catch((error) => failurePage("Failed to load this page", messageOf(error)));
  return { page, status, cluster };
}

/** Clears what the next visitor must not get: a new secret, and transfers that could be retried with other rights. */
async function forgetUser() {
  update(element("#activity"), null);
  main.replaceChildren();
  await endTransfers();
}

async function refresh() {
  clearTimeout(timer);
  const own = ++turn;
  // Without a response, the page itself reports why.
  await identify(own === 1 || me.user !== null).catch(() => {});
  if (me.user !== shownUser && shownUser !== null) await forgetUser();
  shownUser = me.user;
  land();
  const [path = "", search] = location.hash.replace(/^#\/?/, "").split("?");
  const [section = "", id = ""] = path.split("/");
  showHeader(section);
  const place = STILL_PAGES.has(section) ? location.hash : path;
  const isNewPage = place !== shownPlace;
  main.ariaBusy = String(isNewPage);
  const { page, status, cluster, waits } = await load(section, id, new URLSearchParams(search));
  if (page.title === "Log in" && me.user !== null) await identify().catch(() => {});
  if (own !== turn) return;

  if (isNewPage || waits) main.replaceChildren();
  update(main, page.content);
  update(element("#status"), status && html("a", { href: "#/" }, status));
  update(element("footer"), cluster && `Ozonide ${cluster.version} · state of ${clock(cluster.timeMs)}`);
  showHeader(section);
  document.title = `${cluster?.problems.length ? `(${cluster.problems.length}) ` : ""}${spelledOut(page.title)} · Ozonide`;
  main.ariaBusy = "false";
  if (isNewPage && shownPlace !== undefined) {
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  shownPlace = place;
  isWaiting = waits ?? false;
  if (!isWaiting && !document.hidden) timer = setTimeout(refresh, page.isPartial ? PARTIAL_REFRESH_MS : REFRESH_MS);
}

main.addEventListener("submit", async (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const values = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  if (form.dataset.action) {
    await submit(form, values, refresh);
  } else {
    const place = here({ ...values, page: "" });
    if (place === location.hash) await refresh();
    else location.hash = place;
  }
});
element("#logout").addEventListener("click", async () => {
  await forgetUser();
  history.replaceState(null, "", location.pathname);
  await attempt("You are logged out here, but not at the provider", logOut);
  await refresh();
});
element("#user").addEventListener("change", async ({ target }) => {
  await attempt("Failed to change the role", () => takeRole(/** @type {HTMLSelectElement} */ (target).value));
  await refresh();
});
addEventListener("hashchange", refresh);
addEventListener("unauthorized", () => {
  if (!isUnauthorized && me.user !== null) setTimeout(refresh);
  isUnauthorized = true;
});
addEventListener("storage", refresh);
addEventListener("uploaded", () => main.querySelector("[data-place]") && refresh());
document.addEventListener("visibilitychange", () => document.hidden || isWaiting || refresh());
await attempt("Login failed", returnFromProvider);
await refresh();
