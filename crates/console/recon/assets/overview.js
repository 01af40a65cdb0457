// The overview: problems first, then capacity, traffic and members.

import { chart } from "./chart.js";
import { condition, racks } from "./datanodes.js";
import { html } from "./dom.js";
import { bytes, counted, duration, number } from "./format.js";
import { get } from "./server.js";
import { badge, card, datanodesOf, empty, here, meter, otherBytes, prose, state, switcher, table, tile, toneOf } from "./widgets.js";

const PROBLEMS_SHOWN = 5;
/** More datanodes get the whole width. */
const BESIDE_MAX = 60;
const GATEWAYS_SHOWN = 20;
const YEAR_SECONDS = 365 * 86_400;
const UNKNOWN = "Unknown";
const SPANS = [
  { text: "15 min", minutes: 15 },
  { text: "3 h", minutes: 180 },
  { text: "24 h", minutes: 1440 },
];
/** @type {Parameters<typeof chart>[0][]} */
const CHARTS = [
  { title: "Requests", series: "requests", format: (value) => `${number(value)}/s`, base: 10 },
  { title: "Data committed", series: "writtenBytes", format: (value) => `${bytes(value)}/s`, base: 1024 },
  { title: "p99 latency", series: "latencyMs", format: (value) => `${number(value)} ms`, base: 10 },
  { title: "Failed requests", series: "failures", format: (value) => `${number(value)}/s`, base: 10 },
];
/** @type {typeof CHARTS} */
const S3_CHARTS = [
  { title: "S3 requests", series: "requests", format: (value) => `${number(value)}/s`, base: 10 },
  { title: "Data read", series: "readBytes", format: (value) => `${bytes(value)}/s`, base: 1024 },
  { title: "Data written", series: "writtenBytes", format: (value) => `${bytes(value)}/s`, base: 1024 },
  { title: "S3 errors", series: "failures", format: (value) => `${number(value)}/s`, base: 10 },
];

/** @type {(visit: Visit) => Promise<Page>} */
export async function overviewPage({ cluster, query }) {
  const minutes = SPANS.find((span) => String(span.minutes) === query.get("minutes"))?.minutes ?? 15;
  /** @type {Traffic} */
  const traffic = await get(`traffic?minutes=${minutes}`);
  const spans = SPANS.map((span) => ({
    text: span.text,
    href: here({ minutes: String(span.minutes) }),
    isCurrent: span.minutes === minutes,
  }));
  const charts = CHARTS.map((kind) => chart(kind, traffic, minutes * 60_000));
  const hasS3 = cluster.gateways.some((it) => it.kind === "S3") || traffic.s3Points.some((it) => it.requests !== null);
  const s3Charts = S3_CHARTS.map((kind) => chart(kind, { ...traffic, points: traffic.s3Points }, minutes * 60_000));
  const datanodes = cluster.storage ? racks(cluster.storage.datanodes) : empty("Unknown until an SCM leader responds.");
  const content = [
    health(cluster, query.has("all")),
    html("div", { class: "tiles" }, tiles(cluster)),
    card("Ozone Manager traffic", switcher("Time span", spans), html("div", { class: "charts" }, charts)),
    hasS3 && card("S3 traffic", null, html("div", { class: "charts" }, s3Charts)),
    html(
      "div",
      { class: (cluster.storage?.datanodes.length ?? 0) > BESIDE_MAX ? "stack" : "halves" },
      card("Metadata services", null, members(cluster)),
      card("Datanodes by rack", html("a", { href: "#/datanodes" }, "All datanodes"), datanodes),
    ),
    cluster.gateways.length > 0 && card("Gateways", null, gateways(cluster)),
  ];
  return { title: "Overview", content };
}

/** @type {(cluster: Cluster, showsAll: boolean) => Element} */
function health(cluster, showsAll) {
  const { status, problems, notDiagnosed } = cluster;
  const summary = {
    OK: "The metadata services have leaders, and the cluster accepts writes.",
    WARNING: "Clients are served, with less redundancy or capacity.",
    CRITICAL: "Requests fail or wait, or data is unavailable.",
  }[status];
  const shown = showsAll ? problems : problems.slice(0, PROBLEMS_SHOWN);
  const unchecked = `Failed to reach the HTTP port of ${counted(notDiagnosed, "daemon")}; their disks and connections were not checked.`;
  return html(
    "section",
    { class: `card health ${toneOf(status)}` },
    html("h1", {}, problems.length === 0 ? "No problems" : counted(problems.length, "problem")),
    html("p", { class: "muted" }, summary, notDiagnosed > 0 && ` ${unchecked}`),
    shown.length > 0 &&
      html(
        "ul",
        { class: "problems" },
        shown.map((it) => problem(it, datanodesOf(cluster))),
      ),
    shown.length < problems.length && html("p", { class: "pager" }, html("a", { href: here({ all: "1" }) }, "Show all problems")),
  );
}

/** @type {(problem: Problem, node: (id: string) => Named) => Element} */
function problem({ severity, subject, message, forSeconds, clusterAction, advice }, node) {
  const [, datanode] = subject.match(/^datanode .*\(([0-9a-f-]{36})\)$/) ?? [];
  const name = datanode && node(datanode).name;
  const href = datanode ? `#/datanodes/${datanode}` : ["containers", "pipelines"].includes(subject) && `#/${subject}`;
  return html(
    "li",
    {},
    html(
      "div",
      { class: "heading" },
      state(severity),
      html("h2", {}, href ? html("a", { href }, name ? `datanode ${name}` : subject) : subject, ": ", prose(message)),
      forSeconds !== null && html("span", { class: "muted" }, `for ${duration(forSeconds)}`),
    ),
    html(
      "dl",
      {},
      html("dt", {}, "What happens"),
      html("dd", {}, prose(clusterAction)),
      html("dt", {}, "What to do"),
      html("dd", {}, prose(advice)),
    ),
  );
}

/** @type {(cluster: Cluster) => Content} */
function tiles({ storage, keys: count, forecast, archive, recoveryPoints }) {
  const keys =
    count === null
      ? tile("Keys", UNKNOWN, "No Ozone Manager leader reports its metrics.")
      : tile("Keys", number(count), "objects and files", html("a", { href: "#/volumes" }, "What takes the space"));
  if (!storage) return [tile("Storage", UNKNOWN, "No SCM leader responds."), keys];
  const { datanodes, containers, pendingDeletionBytes } = storage;
  const healthy = datanodes.filter((node) => condition(node).tone === "ok").length;
  const closed = (containers.CLOSED ?? 0) + (containers.QUASI_CLOSED ?? 0);
  return [
    tile(
      "Storage",
      `${bytes(storage.usedBytes)} used`,
      meter(storage),
      `${bytes(storage.remainingBytes)} free of ${bytes(storage.capacityBytes)}`,
      otherBytes(storage) > storage.capacityBytes / 100 && `${bytes(otherBytes(storage))} in other files`,
      storage.usedBytes === 0 && Boolean(count) && "New data counts after the datanodes' next report.",
      pendingDeletionBytes ? `${bytes(pendingDeletionBytes)} pending deletion` : null,
    ),
    fullIn(forecast),
    tile(
      "Datanodes",
      `${number(healthy)} of ${number(datanodes.length)}`,
      "healthy and in service",
      `${number(containers.OPEN ?? 0)} open and ${counted(closed, "closed container")}`,
    ),
    keys,
    backup(storage.recovery),
    archiveTile(archive, recoveryPoints),
  ];
}

/** @type {(archive: Cluster["archive"], recoveryPoints: string) => Content} */
function archiveTile(archive, recoveryPoints) {
  const offer = recoveryPoints.charAt(0).toUpperCase() + recoveryPoints.slice(1);
  if (!archive) return tile("Archive", "None", offer);
  const lag = archive.lagSeconds < 2 ? "Up to date" : `${duration(archive.lagSeconds)} behind`;
  return tile(
    "Archive",
    archive.restorable ? lag : "Incomplete",
    `${bytes(archive.bytes)} of the namespace on the datanodes`,
    offer,
    archive.suspended && badge("warning", "Suspended"),
  );
}

/** @param {Cluster["forecast"]} forecast */
function fullIn(forecast) {
  if (!forecast) return tile("Forecast", "Sampling…", "It needs 10 minutes of history.");
  const { secondsUntilFull: left, bytesPerDay, observedSeconds } = forecast;
  const basis = `in the last ${duration(observedSeconds)}`;
  if (left === null)
    return tile("Forecast", "No growth", bytesPerDay < 0 ? `Data shrank by ${bytes(-bytesPerDay)} a day ${basis}.` : basis);
  return tile(
    "Forecast",
    left > YEAR_SECONDS ? "Over a year left" : `Full in ${duration(left)}`,
    `at ${bytes(bytesPerDay)} a day, as ${basis}`,
    left < YEAR_SECONDS / 12 && badge("warning", "Add capacity"),
  );
}

/** @param {BlockLayer["recovery"]} recovery */
function backup(recovery) {
  if (!recovery) return tile("Newest backup", UNKNOWN, "This SCM does not record backups.");
  const { newestBackupAgeSeconds: age, protectedBackups, protectedBytes, onHold } = recovery;
  return tile(
    "Newest backup",
    age === null ? "None" : `${duration(age)} ago`,
    age === null ? prose("Take one with `ozone admin backup`.") : "of the OM's and SCM's metadata",
    protectedBackups > 0 && `${number(protectedBackups)} protected, keeping ${bytes(protectedBytes)} of deleted data`,
    onHold && badge("warning", "Deletions are on hold"),
  );
}

/** @param {Cluster} cluster */
function members({ ozoneManagers, scms }) {
  const rows = Object.entries({ OM: ozoneManagers, SCM: scms }).flatMap(([service, group]) => {
    const leader = group.find((member) => member.role === "LEADER")?.readiness?.appliedIndex;
    return group.map((member) => {
      const own = member.readiness?.appliedIndex;
      return { ...member, service, lag: leader === undefined || own === undefined ? "–" : number(Math.max(leader - own, 0)) };
    });
  });
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    { title: "Member", cell: (row) => [`${row.service} `, html("span", { class: "id" }, row.id)] },
    { title: "Role", cell: (row) => [state(row.role), row.readiness?.ready === false && [" ", badge("warning", "Not ready")]] },
    { title: "Address", isMinor: true, cell: (row) => row.address },
    { title: "Lag (entries)", cell: (row) => row.lag, isNumber: true },
  ];
  return table("Ozone Managers and SCMs", columns, rows);
}

/** @type {(cluster: Cluster) => Content} */
function gateways({ gateways: all }) {
  const rows = [...all].sort((a, b) => a.state.localeCompare(b.state)).slice(0, GATEWAYS_SHOWN);
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    { title: "Protocol", cell: (row) => row.kind },
    { title: "State", cell: (row) => state(row.state) },
    { title: "Address", cell: (row) => row.address },
    { title: "Host", isMinor: true, cell: (row) => row.host },
  ];
  const more = all.length - rows.length;
  return [table("Gateways", columns, rows), more > 0 && empty(`${number(more)} more are not shown.`)];
}
