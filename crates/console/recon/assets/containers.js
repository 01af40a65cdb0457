// Containers, their health and their replicas.

import { conditionBadge, isOverdue, overdueNote } from "./datanodes.js";
import { html } from "./dom.js";
import { bytes, counted, duration, label, number } from "./format.js";
import { get } from "./server.js";
import { volumesLink } from "./volumes.js";
import {
  badge,
  blockLayer,
  card,
  datanodeLink,
  datanodesOf,
  empty,
  explanation,
  failed,
  heading,
  here,
  pager,
  prose,
  search,
  state,
  switcher,
  table,
  tile,
  toneOf,
} from "./widgets.js";

const LIFE_CYCLE = ["OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED", "DELETING", "DELETED"];
const SAMPLES_SHOWN = 20;

/** @param {string} text */
const legend = (text) => html("p", { class: "muted legend" }, prose(text));

/** @param {string | number} id */
export function containerLink(id) {
  return html("a", { href: `#/containers/${id}`, class: "container" }, `#${id}`);
}

/**
 * SCM's explanation without its description of the container and the replicas, which the container's page has as a table.
 * @param {string[]} lines
 */
export function reasons(lines) {
  return lines.filter((line) => !/^(Container \d+ is | +replica on )/.test(line));
}

/**
 * SCM forgets the replicas of a dead datanode, so it cannot say which one had the lost replica.
 * @param {Cluster} cluster
 */
function deadDatanodes({ storage }) {
  const dead = storage?.datanodes.filter((node) => node.health === "DEAD") ?? [];
  const names = dead.slice(0, 5).map(({ name, host, id }) => name ?? `${host} (${id})`);
  return dead.length > 0
    ? [`Replicas on dead datanodes do not count. Dead: ${names.join(", ")}${dead.length > names.length ? ", …" : ""}`]
    : [];
}

/** @type {(cluster: Cluster, container: Container) => string} */
function inState({ timeMs }, { stateSinceMs }) {
  return stateSinceMs ? duration((timeMs - stateSinceMs) / 1000) : "–";
}

/** @param {BlockLayer} storage */
function unhealthy({ containers, containerSamples }) {
  const states = Object.keys(containers).filter((name) => ["warning", "critical"].includes(toneOf(name)));
  if (states.length === 0) return empty("The replication manager reports no missing, unhealthy or wrongly replicated container.");
  /** @type {Column<string>[]} */
  const columns = [
    { title: "Health", cell: state },
    { title: "Containers", cell: (name) => number(containers[name] ?? 0), isNumber: true },
    {
      title: "Examples",
      cell: (name) => html("div", { class: "links" }, containerSamples[name]?.slice(0, SAMPLES_SHOWN).map(containerLink)),
    },
  ];
  return table("Unhealthy containers", columns, states);
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function containersPage({ cluster, query }) {
  const storage = blockLayer(cluster);
  const [wanted, start] = [query.get("state") ?? "", (query.get("start") ?? "").replace(/\D/g, "")];
  /** @type {{containers: Container[], next: string | null}} */
  const { containers, next } = await get(`containers?${new URLSearchParams({ state: wanted, start })}`);
  const states = ["", ...LIFE_CYCLE.filter((name) => name === wanted || storage.containers[name])].map((name) => ({
    text: name ? `${label(name)} ${number(storage.containers[name] ?? 0)}` : "All",
    href: here({ state: name, start: "" }),
    isCurrent: name === wanted,
  }));
  /** @type {Column<Container>[]} */
  const columns = [
    { title: "Container", cell: (row) => containerLink(row.id) },
    { title: "State", cell: (row) => state(row.state) },
    { title: "Replication", isMinor: true, cell: (row) => row.replication },
    { title: "Used", cell: (row) => bytes(row.usedBytes), isNumber: true },
    { title: "Blocks", cell: (row) => number(row.blocks), isNumber: true },
    { title: "In this state", isMinor: true, cell: (row) => inState(cluster, row), isNumber: true },
  ];
  const none = wanted || start ? "No containers match." : "There are no containers yet. The first write creates one.";
  const content = [
    heading("Containers", search("start", "From container id", query)),
    card("Health", null, unhealthy(storage), overdueNote(storage.datanodes).map(legend)),
    card(
      "Containers by id",
      switcher("State", states),
      containers.length > 0 ? table("Containers", columns, containers) : empty(none),
      pager("start", start, next),
      containers.some((row) => row.state === "OPEN") && legend("The size of an open container lags behind its writes."),
    ),
  ];
  return { title: "Containers", content };
}

/** @type {(id: string, page: string) => Promise<Content>} */
async function keysOf(id, page) {
  /** @type {{keys: ContainerKey[], next: string | null}} */
  const { keys, next } = await get(`container-keys/${encodeURIComponent(id)}?${new URLSearchParams({ page })}`);
  /** @type {Column<ContainerKey>[]} */
  const columns = [
    {
      title: "Key",
      cell: ({ path, version }) => [
        html("a", { href: volumesLink(path.replace(/[^/]*$/, "")), class: "name" }, path),
        version && [" ", badge("neutral", `Version ${version}`)],
      ],
    },
    { title: "Size", cell: (row) => bytes(row.bytes), isNumber: true },
    { title: "Blocks here", cell: (row) => number(row.blocks), isNumber: true },
  ];
  return [
    keys.length > 0 ? table("Keys", columns, keys) : empty(page || next ? "There are no keys on this page." : "No key has blocks here."),
    pager("page", page, next),
    legend("Open keys, incomplete uploads and keys that only snapshots have are not listed."),
  ];
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function containerPage({ cluster, id, query }) {
  const hasOm = cluster.ozoneManagers.some((member) => member.role === "LEADER");
  const keys = hasOm ? keysOf(id, query.get("page") ?? "").catch(failed("list the keys")) : empty("Unknown until an Ozone Manager leads.");
  /** @type {{container: Container, replicas: Replica[], explanation: string[]}} */
  const view = await get(`containers/${encodeURIComponent(id)}`);
  const { container, replicas } = view;
  const node = datanodesOf(cluster);
  const holders = blockLayer(cluster).datanodes.filter((it) => replicas.some((replica) => replica.datanode === it.id));
  const overdue = holders.filter(isOverdue);
  const warning = (/** @type {Replica} */ row) => overdue.filter((it) => it.id === row.datanode).map((it) => [" ", conditionBadge(it)]);
  // SCM's own figure for an open container follows the replica that reported least.
  const [size = container] =
    container.state === "OPEN" && !container.replication.startsWith("EC") ? [...replicas].sort((a, b) => b.usedBytes - a.usedBytes) : [];
  replicas.sort((a, b) => (a.index ?? 0) - (b.index ?? 0) || a.datanode.localeCompare(b.datanode));
  /** @type {Column<Replica>[]} */
  const columns = [
    { title: "Datanode", cell: (row) => [datanodeLink(node(row.datanode)), warning(row)] },
    { title: "State", cell: (row) => state(row.state) },
    { title: "Used", cell: (row) => bytes(row.usedBytes), isNumber: true },
    { title: "Blocks", cell: (row) => number(row.blocks), isNumber: true },
    container.replication.startsWith("EC")
      ? { title: "Replica index", cell: (row) => String(row.index ?? "–"), isNumber: true }
      : { title: "BCSID", cell: (row) => row.sequenceId, isNumber: true },
  ];
  const isUnreadable = view.explanation.some((line) => line.startsWith("It is UNREADABLE"));
  const content = [
    heading(`Container ${container.id}`, state(container.state), isUnreadable && state("UNREADABLE")),
    html(
      "div",
      { class: "tiles" },
      tile(
        "Replicas",
        `${replicas.length} of ${container.expectedReplicas}`,
        container.replication,
        overdue.length > 0 && badge("warning", `${overdue.length} not responding`),
      ),
      tile("Used", bytes(size.usedBytes), `in ${counted(size.blocks, "block")}`),
      tile("In this state", inState(cluster, container)),
    ),
    explanation(
      replicas.length === container.expectedReplicas ? "What SCM does with it" : `Why it has ${counted(replicas.length, "replica")}`,
      [
        ...(replicas.length < container.expectedReplicas ? deadDatanodes(cluster) : []),
        ...overdueNote(holders),
        ...reasons(view.explanation),
      ],
    ),
    card(
      "Replicas by datanode",
      null,
      replicas.length > 0 ? table("Replicas", columns, replicas) : empty("No datanode has reported a replica."),
    ),
    card("Keys", null, await keys),
  ];
  return { title: `Container ${container.id}`, content };
}
