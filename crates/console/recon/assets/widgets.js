// The parts that pages are made of. Sorting, filters and paging are links, so the address holds the whole state of a page.

import { html, svg } from "./dom.js";
import { bytes, counted, label, messageOf, number, percent } from "./format.js";

const ROWS_PER_PAGE = 50;
const FULL_WARNING = 0.85;
const FULL_CRITICAL = 0.95;

/**
 * The address of this page with other parameters; an empty value removes one.
 * @param {Record<string, string>} changes
 */
export function here(changes) {
  const [path, search] = location.hash.split("?");
  const query = new URLSearchParams(search);
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  return `${path || "#/"}${query.size ? "?" : ""}${query}`;
}

/**
 * Text in which backticks enclose commands.
 * @type {(text: string) => Content}
 */
export function prose(text) {
  return text.split("`").map((part, index) => (index % 2 ? html("code", {}, part) : part));
}

/** @type {(tone: Tone, text: string) => Element} */
export function badge(tone, text) {
  return html("span", { class: `badge ${tone}` }, text);
}

/** @type {[Tone, RegExp][]} */
const TONES = [
  ["critical", /CRITICAL|DOWN|DEAD|FAILED|MISSING|UNREADABLE/],
  ["warning", /WARNING|UNKNOWN|STALE|UNHEALTHY|STUCK|_REPLICATED|DECOMMISSIONING|ENTERING|WITHOUT/],
  ["ok", /^(OK|UP|LEADER|HEALTHY|OPEN|NORMAL)$/],
];

/** @param {string} name */
export function toneOf(name) {
  return TONES.find(([, pattern]) => pattern.test(name))?.[0] ?? "neutral";
}

/** @param {string} name */
export function state(name) {
  return badge(toneOf(name), label(name));
}

/** @type {(title: string, ...beside: Content[]) => Element} */
export function heading(title, ...beside) {
  return html("div", { class: "heading" }, html("h1", {}, title), beside);
}

/** @type {(title: string, beside: Content, ...content: Content[]) => Element} */
export function card(title, beside, ...content) {
  return html("section", { class: "card" }, html("div", { class: "heading" }, html("h2", {}, title), beside), content);
}

/** @type {(title: string, value: string, ...details: Content[]) => Element} */
export function tile(title, value, ...details) {
  const lines = details.map((detail) => detail && html("div", { class: "muted" }, detail));
  return html("section", { class: "card tile" }, html("h2", {}, title), html("p", { class: "figure" }, value), lines);
}

/** @param {string} text */
export function empty(text) {
  return html("p", { class: "empty" }, prose(text));
}

/** @type {(what: string) => (error: unknown) => Element} */
export function failed(what) {
  return (error) => html("p", { class: "empty error" }, `Failed to ${what}: ${messageOf(error)}`);
}

/**
 * The lines of an explanation, with datanode ids and sizes as in the tables.
 * @param {string[]} texts
 */
export function lines(texts) {
  const shortened = (/** @type {string} */ text) =>
    text
      .replace(/ \(([0-9a-f]{8})-[0-9a-f-]{27}\)/g, " ($1)")
      .replace(/\b(?:(\d+) of )?(\d+) bytes\b/g, (_, part, all) => `${part ? `${bytes(Number(part))} of ` : ""}${bytes(Number(all))}`);
  return texts.map((text) => html("p", { class: "line" }, prose(shortened(text))));
}

/**
 * How many datanodes have responded, while some have not.
 * @type {(survey: Survey<unknown>) => Content}
 */
export function surveyProgress({ found, unreachable, pending }) {
  const value = found.length + unreachable.length;
  const text = `Waiting for ${number(pending.length)} of ${counted(value + pending.length, "datanode")}…`;
  return pending.length > 0 && html("label", { class: "survey muted" }, text, html("progress", { value, max: value + pending.length }));
}

/** @type {(title: string, texts: string[]) => Content} */
export function explanation(title, texts) {
  return texts.length > 0 && card(title, null, lines(texts));
}

/**
 * A form whose `action` is one of those in changes.js.
 * @type {(action: string, values: Record<string, string>, ...content: Content[]) => Element}
 */
export function form(action, values, ...content) {
  // JSON keeps line breaks in names as they are.
  return html("form", { "data-action": action, "data-values": JSON.stringify(values) }, content);
}

/**
 * With a `question`, the visitor must confirm it first.
 * @type {(text: string, action: string, values: Record<string, string>, question?: string) => Element}
 */
export function button(text, action, values, question) {
  const element = form(action, values, html("button", {}, text));
  if (question) element.setAttribute("data-question", question);
  return element;
}

/** @type {(name: string, text: string, isRequired?: boolean) => Element} */
export function input(name, text, isRequired = true) {
  return html("input", { name, "aria-label": text, placeholder: text, autocapitalize: "none", required: isRequired && "" });
}

/**
 * A form with a JSON text in its field `document`.
 * @type {(action: string, values: Record<string, string>, name: string, json: string, controls: Content) => Element}
 */
export function editor(action, values, name, json, controls) {
  let text = json;
  try {
    if (!json.trim().includes("\n")) text = JSON.stringify(JSON.parse(json), null, 2);
  } catch {
    // It is shown as it is stored.
  }
  const area = html(
    "textarea",
    { name: "document", rows: Math.min(text.split("\n").length, 24), spellcheck: "false", "aria-label": name },
    text,
  );
  const element = form(action, values, area, html("div", { class: "actions start" }, controls));
  element.classList.add("editor");
  return element;
}

/**
 * For lists that the server pages. `name` is the parameter with the position.
 * @type {(name: string, current: string | null, next: string | null) => Content}
 */
export function pager(name, current, next) {
  const links = [
    current && html("a", { href: here({ [name]: "" }) }, "First"),
    next && html("a", { href: here({ [name]: next }) }, "Next"),
  ];
  return (current || next) && html("p", { class: "pager" }, links);
}

/** @type {(name: string, choices: {text: string, href: string, isCurrent: boolean}[]) => Element} */
export function switcher(name, choices) {
  const links = choices.map(({ text, href, isCurrent }) => html("a", { href, "aria-current": isCurrent && "true" }, text));
  return html("div", { class: "switcher", role: "group", "aria-label": name }, links);
}

/**
 * A form that sets one parameter of the page.
 * @type {(name: string, text: string, query: URLSearchParams) => Element}
 */
export function search(name, text, query) {
  const input = html("input", { type: "search", name, "aria-label": text, placeholder: text, value: query.get(name) ?? "" });
  return html("form", { role: "search" }, input, html("button", {}, "Find"));
}

/** @type {(query: URLSearchParams, ...texts: (string | null)[]) => boolean} */
export function matches(query, ...texts) {
  const wanted = (query.get("filter") ?? "").trim().toLowerCase();
  return texts.some((text) => text?.toLowerCase().includes(wanted));
}

/**
 * The share that is not free, whether Ozone or something else fills it.
 * @param {Space} space
 */
export function fullness({ capacityBytes, remainingBytes }) {
  return capacityBytes > 0 ? Math.min(Math.max(1 - remainingBytes / capacityBytes, 0), 1) : 0;
}

/** @param {Space} space */
export function otherBytes({ capacityBytes, usedBytes, remainingBytes }) {
  return Math.max(capacityBytes - usedBytes - remainingBytes, 0);
}

/** @type {(space: Space, title?: string) => Element} */
export function meter(space, title) {
  const full = fullness(space);
  const own = Math.min(space.usedBytes / Math.max(space.capacityBytes, 1), full);
  const tone = full >= FULL_CRITICAL ? "critical" : full >= FULL_WARNING ? "warning" : "";
  const text = `${bytes(space.usedBytes)} in containers, ${bytes(otherBytes(space))} in other files, ${bytes(space.remainingBytes)} free`;
  return svg(
    "svg",
    { class: `meter ${tone}`, role: "img" },
    svg("title", {}, title ?? text),
    svg("rect", { class: "other", width: `${full * 100}%`, height: "100%" }),
    svg("rect", { width: `${own * 100}%`, height: "100%" }),
  );
}

/** @type {Column<Space>[]} */
export const SPACE_COLUMNS = [
  { title: "Full", cell: (row) => html("div", { class: "fullness" }, meter(row), percent(fullness(row))), order: fullness },
  { title: "Used", cell: (row) => bytes(row.usedBytes), order: (row) => row.usedBytes, isNumber: true },
  { title: "Free", cell: (row) => bytes(row.remainingBytes), order: (row) => row.remainingBytes, isNumber: true },
  { title: "Capacity", cell: (row) => bytes(row.capacityBytes), order: (row) => row.capacityBytes, isNumber: true },
];

/** @param {{isNumber?: boolean, isMinor?: boolean}} column */
function classOf({ isNumber, isMinor }) {
  return [isNumber && "number", isMinor && "minor"].filter(Boolean).join(" ") || false;
}

/**
 * @template Row
 * @param {string} name
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {Column<Row>} [sorted] With it, the headers are links that sort.
 */
export function table(name, columns, rows, sorted) {
  const headers = columns.map((column) => {
    const first = rows[0];
    const direction =
      column.direction || (column === sorted && first && (typeof column.order?.(first) === "number" ? "descending" : "ascending"));
    const title =
      sorted && column.order ? html("a", { href: here({ sort: column.title, page: "" }) }, column.title) : (column.header ?? column.title);
    return html("th", { scope: "col", class: classOf(column), "aria-sort": direction || false }, title);
  });
  const cells = (/** @type {Row} */ row) => columns.map((column) => html("td", { class: classOf(column) }, column.cell(row)));
  const body = rows.map((row) => html("tr", {}, cells(row)));
  const element = html("table", {}, html("thead", {}, html("tr", {}, headers)), html("tbody", {}, body));
  return html("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": name }, element);
}

/**
 * A table with sorting and paging.
 * @template Row
 * @param {string} name
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {URLSearchParams} query
 * @param {string} usualSort
 * @returns {Content}
 */
export function list(name, columns, rows, query, usualSort) {
  if (rows.length === 0) return empty(query.has("filter") ? `No ${name} match the filter.` : `There are no ${name}.`);
  const sorted = columns.find((column) => column.title === query.get("sort")) ?? columns.find((column) => column.title === usualSort);
  const keyed = rows.map((row) => ({ row, key: sorted?.order?.(row) ?? 0 }));
  const { compare } = new Intl.Collator("en", { numeric: true });
  keyed.sort((a, b) => (typeof a.key === "number" ? Number(b.key) - a.key : compare(a.key, String(b.key))));
  const pages = Math.ceil(rows.length / ROWS_PER_PAGE);
  const page = Math.min(Math.max(Math.floor(Number(query.get("page"))) || 1, 1), pages);
  const shown = keyed.slice((page - 1) * ROWS_PER_PAGE, page * ROWS_PER_PAGE).map(({ row }) => row);
  const links = html(
    "p",
    { class: "pager" },
    page > 1 && html("a", { href: here({ page: String(page - 1) }) }, "Previous"),
    html("span", { class: "muted" }, `Page ${page} of ${pages}, ${number(rows.length)} ${name}`),
    page < pages && html("a", { href: here({ page: String(page + 1) }) }, "Next"),
  );
  return [table(name, columns, shown, sorted), pages > 1 && links];
}

/**
 * Several datanodes can share a host, so one without a name shows the start of its id.
 * @param {Named} node
 */
export function datanodeLink({ id, host, name }) {
  return html(
    "a",
    { href: `#/datanodes/${encodeURIComponent(id)}`, class: "node" },
    name ?? [host, " ", html("span", { class: "id" }, id.slice(0, 8))],
  );
}

/**
 * Looks up datanodes by id, including those that SCM no longer lists.
 * @type {(cluster: Cluster) => (id: string) => Named}
 */
export function datanodesOf(cluster) {
  const known = new Map(cluster.storage?.datanodes.map((node) => [node.id, node]));
  return (id) => known.get(id) ?? { id, host: "unregistered" };
}

/** @param {Named} node */
export function nameOf({ name, host }) {
  return name ?? host;
}

/** @param {Cluster} cluster */
export function blockLayer({ storage, storageError }) {
  if (!storage) throw new Error(storageError ?? "SCM does not respond");
  return storage;
}
