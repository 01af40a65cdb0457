// The cluster's background work, how far it is, and what holds it up.

import { containerLink, reasons } from "./containers.js";
import { overdueNote } from "./datanodes.js";
import { html } from "./dom.js";
import { bytes, counted, date, number, percent } from "./format.js";
import { get } from "./server.js";
import { volumesLink } from "./volumes.js";
import {
  badge,
  blockLayer,
  card,
  datanodeLink,
  datanodesOf,
  failed,
  heading,
  lines,
  list,
  nameOf,
  prose,
  state,
  surveyProgress,
} from "./widgets.js";

/** @type {(pairs: [string, string][]) => Element} */
function figures(pairs) {
  return html(
    "dl",
    { class: "figures" },
    pairs.map(([name, value]) => html("div", {}, html("dt", {}, name), html("dd", {}, value))),
  );
}

/** @param {string} text */
const note = (text) => html("p", { class: "muted legend" }, prose(text));

/** @type {(title: Content, ...content: Content[]) => Element} */
const item = (title, ...content) => html("li", {}, html("div", { class: "heading" }, title), content);

/** @param {Element[]} items */
const itemList = (items) => items.length > 0 && html("ul", { class: "problems" }, items);

/** @type {(storage: BlockLayer, activity: Activity) => Element} */
function repair({ containers, datanodes }, { repair, isInSafeMode }) {
  const count = (/** @type {RegExp} */ pattern) =>
    Object.entries(containers).reduce((sum, [name, n]) => sum + (pattern.test(name) ? n : 0), 0);
  const [missing, waiting] = [count(/MISSING/), count(/^(?!.*MISSING).*_REPLICATED|^UNHEALTHY$/)];
  const stopped = isInSafeMode
    ? "SCM repairs nothing in safe mode."
    : !repair.isRunning && "Start it with `ozone admin replicationmanager start`.";
  const status = stopped
    ? badge("warning", "Stopped")
    : repair.inFlight > 0
      ? badge("ok", "Running")
      : missing + waiting > 0
        ? badge("warning", "Waiting")
        : badge("neutral", "Idle");
  return card(
    "Repair",
    status,
    figures([
      ["Containers to repair", number(waiting)],
      ["Missing containers", number(missing)],
      ["Replicas in progress", number(repair.inFlight)],
      ["Replicas created", number(repair.created)],
      ["Timed out", number(repair.timedOut)],
    ]),
    stopped && note(stopped),
    overdueNote(datanodes).map(note),
    itemList(repair.examples.map(({ id, health, explanation }) => item([containerLink(id), state(health)], lines(reasons(explanation))))),
  );
}

/** @type {(storage: BlockLayer, activity: Activity) => Element} */
function deletion({ recovery, datanodes }, { deletion, isInSafeMode }) {
  const down = datanodes.filter((node) => !node.health.startsWith("HEALTHY")).length;
  const isPending = deletion.pendingTransactions > 0;
  const delays = [
    recovery?.onHold && "Deletions are on hold; the overview says why, and how to release them.",
    isInSafeMode && "SCM deletes nothing in safe mode.",
    recovery?.protectedBytes && `Protected backups keep ${bytes(recovery.protectedBytes)} of deleted data.`,
    isPending && down > 0 && `Replicas on ${counted(down, "unreachable datanode")} must return or be replaced first.`,
    isPending && "The blocks of an open container are deleted after it closes.",
  ];
  return card(
    "Deletion",
    recovery?.onHold ? badge("warning", "On hold") : badge(isPending ? "ok" : "neutral", isPending ? "Pending" : "Idle"),
    figures([
      ["Keys purged by the OM", deletion.purgedKeys === null ? "Unknown" : number(deletion.purgedKeys)],
      ["Blocks to delete", number(deletion.pendingBlocks)],
      ["Space to be freed", bytes(deletion.pendingBytes)],
      [
        "Transactions done",
        `${number(deletion.completedTransactions)} of ${number(deletion.completedTransactions + deletion.pendingTransactions)}`,
      ],
    ]),
    delays.map((reason) => (reason ? note(reason) : null)),
  );
}

/** @param {Conversion} conversion */
function conversion({ path, job: { replication, prefix, finished, converted, total, error } }) {
  const status = finished ? badge(error ? "warning" : "neutral", "Finished") : error ? badge("warning", "Waiting") : badge("ok", "Running");
  const done = `${counted(converted.keys, "key")} with ${bytes(converted.bytes)} converted`;
  const progress = finished
    ? `${done} by ${date(finished)}.`
    : total
      ? `${done}, ${percent(converted.bytes / (total.bytes || 1))} of ${bytes(total.bytes)}.`
      : "The Ozone Manager counts the keys.";
  return item(
    [html("a", { href: volumesLink(`${path}/`), class: "node" }, `${path}/${prefix}`), `to ${replication}`, status],
    !finished && total && html("progress", { value: converted.bytes, max: total.bytes || 1, "aria-label": `Conversion of ${path}` }),
    lines(error ? [progress, error] : [progress]),
  );
}

/** @type {(visit: Visit, activity: Activity) => Element} */
function scans({ cluster, query }, { scans: survey }) {
  const { found: scans, unreachable, pending } = survey;
  const node = datanodesOf(cluster);
  /** @type {(title: string, of: Exclude<keyof Scans, "datanode">, format?: (value: number) => string) => Column<Scans>} */
  const column = (title, of, format = number) => ({ title, cell: (row) => format(row[of]), order: (row) => row[of], isNumber: true });
  /** @type {Column<Scans>[]} */
  const columns = [
    { title: "Datanode", cell: (row) => datanodeLink(node(row.datanode)), order: (row) => nameOf(node(row.datanode)) },
    column("Containers scanned", "containers"),
    column("Data read", "bytes", bytes),
    column("Corrupt", "corrupt"),
    column("Reconciled", "reconciled"),
  ];
  const corrupt = scans.reduce((sum, row) => sum + row.corrupt, 0);
  return card(
    "Scans",
    corrupt > 0
      ? badge("warning", `${counted(corrupt, "corrupt replica")} found`)
      : badge("neutral", pending.length > 0 ? "Loading" : "No corruption found"),
    surveyProgress(survey),
    (scans.length > 0 || pending.length === 0) &&
      list(
        "datanodes",
        columns,
        [...scans].sort((a, b) => a.datanode.localeCompare(b.datanode)),
        query,
        "Corrupt",
      ),
    note(
      `Datanodes verify the checksums of closed containers.${unreachable.length > 0 ? ` ${counted(unreachable.length, "datanode")} did not respond.` : ""}`,
    ),
  );
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function activityPage(visit) {
  const [storage, node] = [blockLayer(visit.cluster), datanodesOf(visit.cluster)];
  const hasOm = visit.cluster.ozoneManagers.some((member) => member.role === "LEADER");
  const jobs = hasOm ? get("conversions") : Promise.reject(new Error("no Ozone Manager leader responds"));
  const showJobs = (/** @type {Conversion[]} */ found) =>
    itemList(found.map(conversion)) || note("No bucket is being converted with `ozone sh bucket convert`.");
  /** @type {[Activity, Content]} */
  const [activity, conversions] = await Promise.all([get("activity"), jobs.then(showJobs, failed("list the conversions"))]);
  const leaving = activity.leaving.map((it) => item([datanodeLink(node(it.id)), state(it.state)], lines(it.explanation)));
  const content = [
    heading("Activity", html("span", { class: "muted" }, "Counts begin when a daemon starts.")),
    repair(storage, activity),
    card("Decommissioning and maintenance", null, itemList(leaving) || note("No datanode is leaving.")),
    deletion(storage, activity),
    card("Conversions", null, conversions),
    scans(visit, activity),
  ];
  return { title: "Activity", content, isPartial: activity.scans.pending.length > 0 };
}
