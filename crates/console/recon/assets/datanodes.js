// Datanodes, their racks and their disks.

import { html, svg } from "./dom.js";
import { bytes, counted, duration, label, number, percent } from "./format.js";
import { pipelineColumns } from "./pipelines.js";
import { get } from "./server.js";
import {
  badge,
  blockLayer,
  card,
  datanodeLink,
  datanodesOf,
  empty,
  explanation,
  fullness,
  heading,
  list,
  matches,
  meter,
  nameOf,
  SPACE_COLUMNS,
  search,
  state,
  surveyProgress,
  table,
  tile,
  toneOf,
} from "./widgets.js";

/** With more datanodes, a rack shows narrow columns without names. */
const NAMED_MAX = 12;
/** The default threshold of Ozone's balancers. */
const IMBALANCE = 0.1;
const ALL_DISKS = "All disks";

/**
 * The one thing to know about its state.
 * @type {(node: Datanode) => {tone: Tone, text: string}}
 */
export function condition({ health, operationalState, isSilent, failedVolumes }) {
  const named = (/** @type {string} */ name) => ({ tone: toneOf(name), text: label(name) });
  if (["DECOMMISSIONED", "IN_MAINTENANCE"].includes(operationalState)) return named(operationalState);
  if (!health.startsWith("HEALTHY")) return named(health);
  if (isSilent) return { tone: "warning", text: "Not responding" };
  if (operationalState !== "IN_SERVICE") return named(operationalState);
  return failedVolumes.length > 0 ? { tone: "warning", text: counted(failedVolumes.length, "failed volume") } : named(health);
}

/**
 * It sends no heartbeats, but SCM still counts its replicas.
 * @param {Datanode} node
 */
export function isOverdue({ health, isSilent }) {
  return health === "STALE" || (isSilent && health !== "DEAD");
}

/**
 * Why no container lacks a replica yet, although some of these datanodes are down.
 * @type {(datanodes: Datanode[]) => string[]}
 */
export function overdueNote(datanodes) {
  const count = datanodes.filter((node) => isOverdue(node) && condition(node).tone !== "neutral").length;
  const rule = "SCM counts the replicas there until `ozone.scm.dead.node.interval` has passed, by default 10 minutes.";
  return count > 0 ? [`No response from ${counted(count, "datanode")}. ${rule}`] : [];
}

/** @param {Datanode} node */
export function conditionBadge(node) {
  const { tone, text } = condition(node);
  return badge(tone, text);
}

/** @type {(a: Datanode, b: Datanode) => number} */
function byName(a, b) {
  return `${a.rack} ${nameOf(a)} ${a.id}`.localeCompare(`${b.rack} ${nameOf(b)} ${b.id}`, "en", { numeric: true });
}

/**
 * One bar for each datanode, as long as the datanode is full.
 * @type {(datanodes: Datanode[]) => Content}
 */
export function racks(datanodes) {
  if (datanodes.length === 0) return empty("No datanode has registered. Start one with `ozone datanode`.");
  /** @type {Map<string, Datanode[]>} */
  const groups = new Map();
  for (const node of [...datanodes].sort(byName)) {
    const rack = node.rack ?? "unknown rack";
    groups.set(rack, [...(groups.get(rack) ?? []), node]);
  }
  return [...groups].map(([rack, nodes]) => {
    const used = nodes.reduce((sum, node) => sum + node.usedBytes, 0);
    const title = html("h3", {}, rack, html("span", { class: "muted" }, ` · ${counted(nodes.length, "datanode")}, ${bytes(used)} used`));
    const bars = datanodes.length <= NAMED_MAX ? html("ul", {}, nodes.map(namedBar)) : html("div", { class: "columns" }, nodes.map(column));
    return html("div", { class: "rack" }, title, bars);
  });
}

/** @param {Datanode} node */
function namedBar(node) {
  return html("li", {}, datanodeLink(node), conditionBadge(node), html("div", { class: "fullness" }, meter(node), percent(fullness(node))));
}

/**
 * The table of datanodes offers the same links to the keyboard.
 * @param {Datanode} node
 */
function column(node) {
  const [{ tone, text }, full] = [condition(node), fullness(node)];
  const title = `${nameOf(node)}: ${text}, ${percent(full)} full`;
  const bar = svg("svg", { "aria-hidden": "true" }, svg("rect", { y: `${100 - full * 100}%`, width: "100%", height: "100%" }));
  return html("a", { href: `#/datanodes/${encodeURIComponent(node.id)}`, class: tone, title, "aria-label": title, tabindex: -1 }, bar);
}

/**
 * All of them from the fullest to the emptiest, against their average.
 * @template {Space} Row
 * @param {string} noun
 * @param {Row[]} all
 * @param {(row: Row) => Content} name
 */
function balance(noun, all, name) {
  const rows = all.filter((row) => row.capacityBytes > 0).sort((a, b) => fullness(b) - fullness(a));
  const [first, last] = [rows[0], rows.at(-1)];
  if (!first || !last || first === last) return null;
  const sum = (/** @type {keyof Space} */ of) => rows.reduce((total, row) => total + row[of], 0);
  const mean = 1 - sum("remainingBytes") / sum("capacityBytes");
  const isOff = (/** @type {Row} */ row) => Math.abs(fullness(row) - mean) > IMBALANCE;
  const width = rows.length > 200 ? 1 : 0.85;
  const bars = (/** @type {boolean} */ off) =>
    rows.map((row, x) => (isOff(row) === off ? `M${x},100v${(-100 * fullness(row)).toFixed(1)}h${width}V100Z` : "")).join("");
  const count = rows.filter(isOff).length;
  const summary = `${counted(count, noun)} more than ${IMBALANCE * 100} points from the average`;
  return card(
    "Balance",
    count > 0 ? badge("warning", "Unbalanced") : badge("ok", "Balanced"),
    svg(
      "svg",
      { class: "balance", viewBox: `0 0 ${rows.length - 1 + width} 100`, preserveAspectRatio: "none", role: "img", "aria-label": summary },
      svg("path", { d: bars(false) }),
      svg("path", { class: "warning", d: bars(true) }),
      svg("path", { class: "mean", d: `M0,${100 - mean * 100}h${rows.length}` }),
    ),
    html(
      "div",
      { class: "extremes muted" },
      html("span", {}, `Fullest, ${percent(fullness(first))}: `, name(first)),
      html("span", {}, `Average ${percent(mean)}${count > 0 ? `; ${summary}` : ""}`),
      html("span", {}, `Emptiest, ${percent(fullness(last))}: `, name(last)),
    ),
  );
}

/** @param {string} source */
function legend(source) {
  return html(
    "p",
    { class: "muted legend" },
    `Used counts only containers. Full includes other files on the same disks, which are the pale part of a bar. ${source}`,
  );
}

/** @param {Datanode} node */
function heartbeat({ secondsSinceHeartbeat }) {
  return secondsSinceHeartbeat === null ? "–" : `${duration(secondsSinceHeartbeat)} ago`;
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function datanodesPage({ cluster, query }) {
  const all = [...blockLayer(cluster).datanodes].sort(byName);
  const rows = all.filter((node) => matches(query, nameOf(node), node.host, node.id, node.rack, condition(node).text));
  /** @type {Column<Datanode>[]} */
  const columns = [
    { title: "Datanode", cell: datanodeLink, order: nameOf },
    { title: "State", cell: conditionBadge, order: (node) => ["ok", "neutral", "warning", "critical"].indexOf(condition(node).tone) },
    { title: "Rack", isMinor: true, cell: (node) => node.rack, order: (node) => node.rack ?? "" },
    ...SPACE_COLUMNS,
    { title: "Containers", cell: (node) => number(node.containers ?? 0), order: (node) => node.containers ?? 0, isNumber: true },
    { title: "Heartbeat", cell: heartbeat, isNumber: true },
  ];
  const content = [
    heading("Datanodes", search("filter", "Host, id, rack or state", query)),
    balance(
      "datanode",
      rows.filter((node) => node.health !== "DEAD" && node.operationalState === "IN_SERVICE"),
      datanodeLink,
    ),
    html(
      "div",
      { class: "card" },
      list("datanodes", columns, rows, query, "State"),
      legend("Datanodes report their usage once a minute by default."),
    ),
  ];
  return { title: "Datanodes", content };
}

/** @type {Column<Disk>[]} */
const DISK_COLUMNS = [
  { title: "Directory", cell: (disk) => html("span", { class: "path" }, disk.path), order: (disk) => disk.path },
  ...SPACE_COLUMNS.slice(0, 1),
  { title: "State", cell: (disk) => state(disk.state), order: (disk) => disk.state },
  ...SPACE_COLUMNS.slice(1),
];

/**
 * A volume that failed at the start has no metrics, so SCM's list of failed volumes is added.
 * @type {(disks: Disk[], datanodes: Datanode[]) => Disk[]}
 */
function withFailed(disks, datanodes) {
  const failed = datanodes.flatMap((node) =>
    node.failedVolumes
      .filter(
        (path) => !disks.some((disk) => disk.datanode === node.id && disk.state === "FAILED" && `${path}/`.startsWith(`${disk.path}/`)),
      )
      .map((path) => ({ datanode: node.id, path, state: "FAILED", capacityBytes: 0, usedBytes: 0, remainingBytes: 0 })),
  );
  return [...disks, ...failed].sort((a, b) => a.path.localeCompare(b.path) || a.datanode.localeCompare(b.datanode));
}

/**
 * These commands accept no id, and need a port where datanodes share a host.
 * @param {Datanode} node
 */
function commands({ address, host, operationalState }) {
  const choices =
    operationalState === "IN_SERVICE"
      ? { decommission: "To remove it", maintenance: "To stop it for a while" }
      : { recommission: "To return it to service" };
  const line = (/** @type {string[]} */ [verb, purpose]) =>
    html("p", { class: "line commands" }, `${purpose}: `, html("code", {}, `ozone admin datanode ${verb} ${address ?? host}`));
  return card("Commands", null, Object.entries(choices).map(line));
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function datanodePage({ cluster, id }) {
  /** @type {{datanode: Datanode, disks: Disk[] | null, disksError: string | null, pipelines: Pipeline[], explanation: string[]}} */
  const view = await get(`datanodes/${encodeURIComponent(id)}`);
  const node = view.datanode;
  const disks = view.disks
    ? table("Disks", DISK_COLUMNS, withFailed(view.disks, [node]))
    : empty(`Failed to read the disks of this datanode: ${view.disksError}`);
  const pipelines =
    view.pipelines.length > 0 ? table("Pipelines", pipelineColumns(cluster), view.pipelines) : empty("It is in no pipeline.");
  const content = [
    heading(`Datanode ${nameOf(node)}`, conditionBadge(node)),
    html(
      "div",
      { class: "tiles" },
      tile("Storage", `${bytes(node.usedBytes)} used`, meter(node), `${bytes(node.remainingBytes)} free of ${bytes(node.capacityBytes)}`),
      tile("Containers", number(node.containers ?? 0), `in ${counted(view.pipelines.length, "pipeline")}`),
      tile("Last heartbeat", heartbeat(node), `${label(node.health)}, ${label(node.operationalState).toLowerCase()}`),
      tile("Rack", node.rack ?? "Unknown", node.address && `Address ${node.address}`, ["Id ", html("span", { class: "id" }, node.id)]),
    ),
    node.operationalState !== "IN_SERVICE" && explanation("Progress", view.explanation),
    card("Disks", null, disks),
    card("Pipelines", null, pipelines),
    commands(node),
  ];
  return { title: `Datanode ${nameOf(node)}`, content };
}

/**
 * One row for each of these datanodes, in place of its disks.
 * @type {(datanodes: Datanode[], ids: string[], state: string) => Disk[]}
 */
function totals(datanodes, ids, state) {
  const wanted = new Set(ids);
  return datanodes.filter((node) => wanted.has(node.id)).map((node) => ({ ...node, datanode: node.id, path: ALL_DISKS, state }));
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function disksPage({ cluster, query }) {
  /** @type {Survey<Disk[]>} */
  const survey = await get("disks");
  const { found, unreachable, pending } = survey;
  const { datanodes } = blockLayer(cluster);
  const node = datanodesOf(cluster);
  const isWanted = (/** @type {Disk} */ disk) => matches(query, nameOf(node(disk.datanode)), disk.datanode, disk.path, disk.state);
  const disks = withFailed(found.flat(), datanodes).filter(isWanted);
  const rows = [...disks, ...[...totals(datanodes, pending, "LOADING"), ...totals(datanodes, unreachable, "UNKNOWN")].filter(isWanted)];
  const source = pending.length + unreachable.length > 0 ? `“${ALL_DISKS}” is the last total that a datanode reported to SCM.` : "";
  /** @type {Column<Disk>[]} */
  const columns = [
    { title: "Datanode", cell: (disk) => datanodeLink(node(disk.datanode)), order: (disk) => nameOf(node(disk.datanode)) },
    ...DISK_COLUMNS,
  ];
  const examples = unreachable.slice(0, 5).map((id) => [" ", datanodeLink(node(id))]);
  const content = [
    heading("Disks", search("filter", "Host, directory or state", query)),
    unreachable.length > 0 &&
      html("p", { class: "notice warning" }, `Failed to read the disks of ${counted(unreachable.length, "datanode")}:`, examples),
    pending.length > 0
      ? card("Balance", null, surveyProgress(survey))
      : balance("disk", disks, (disk) => [`${disk.path} on `, datanodeLink(node(disk.datanode))]),
    html("div", { class: "card" }, list("disks", columns, rows, query, "Full"), legend(source)),
  ];
  return { title: "Disks", content, isPartial: pending.length > 0 };
}
