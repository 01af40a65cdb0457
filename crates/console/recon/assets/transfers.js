// The list of uploads, archives, copies and moves. It stays while the visitor opens other pages.

import { confirmed } from "./dialog.js";
import { html, update } from "./dom.js";
import { bytes, counted, messageOf, number } from "./format.js";
import { listSelected } from "./listing.js";
import * as s3 from "./s3.js";
import { Leftover, uploader } from "./upload.js";

/** The number of concurrent uploads. Browsers open six connections to a host, and the pages need some of them. */
const UPLOADS_AT_ONCE = 3;
export const TRANSFERS_MAX = 100_000;
const ROWS_SHOWN = 50;
const RENDER_MS = 150;
const POLL_MS = 500;
/** Polls after which an archive that the browser has not asked for counts as declined. */
const IDLE_POLLS_MAX = 240;

/**
 * @typedef {object} Transfer
 * @property {string} name
 * @property {"upload" | "download" | "copy" | "move"} kind
 * @property {number} bytes
 * @property {number} sent
 * @property {"running" | "failed" | "queued" | "cancelled" | "done"} state
 * @property {string} note Why it waits, or why it has failed.
 * @property {AbortController} stop
 * @property {(watch: Watch) => Promise<unknown>} run
 * @property {Promise<void>} [ended]
 */

const panel = /** @type {HTMLElement} */ (document.querySelector("#transfers"));
/** @type {Transfer[]} */
let transfers = [];
/** @type {Transfer[]} */
const queue = [];
let uploading = 0;
let timer = 0;
let isFolded = false;

const isActive = (/** @type {Transfer} */ it) => it.state === "running" || it.state === "queued";

/** @type {(transfer: Transfer, index: number) => Element} */
function row({ name, kind, bytes: size, sent, state, note, stop }, index) {
  const running = stop.signal.aborted ? "Cancelling…" : note || `${bytes(sent)} of ${bytes(size)}`;
  const done = { upload: "Uploaded", download: "Downloaded", copy: "Copied", move: "Moved" }[kind];
  const text = { running, failed: `Failed: ${note}`, queued: "Queued", cancelled: "Cancelled", done }[state];
  const verb = { running: "Cancel", queued: "Cancel", failed: "Retry", cancelled: "Retry", done: "" }[state];
  return html(
    "li",
    {},
    html("div", {}, html("div", {}, name), html("div", { class: state === "failed" ? "error" : "muted" }, text)),
    verb && html("button", { type: "button", "data-verb": verb, "data-index": index, "aria-label": `${verb} ${name}` }, verb),
  );
}

function render() {
  timer = 0;
  panel.hidden = transfers.length === 0;
  /** @type {Record<Transfer["state"], number[]>} */
  const by = { running: [], failed: [], queued: [], cancelled: [], done: [] };
  let [value, max] = [0, 1];
  for (const [index, it] of transfers.entries()) {
    by[it.state].push(index);
    if (it.state === "done" || isActive(it)) [value, max] = [value + (it.state === "done" ? it.bytes + 1 : it.sent), max + it.bytes + 1];
  }
  const isBusy = by.running.length + by.queued.length > 0;
  const summary = [
    `${number(by.done.length)} of ${number(transfers.length)} done`,
    by.failed.length > 0 && `${number(by.failed.length)} failed`,
    by.cancelled.length > 0 && `${number(by.cancelled.length)} cancelled`,
  ];
  const control = (/** @type {string} */ verb) => html("button", { type: "button", "data-verb": verb }, verb);
  const shown = Object.values(by).flatMap((indexes) => indexes.slice(0, ROWS_SHOWN));
  const rows = shown.slice(0, ROWS_SHOWN).map((index) => row(/** @type {Transfer} */ (transfers[index]), index));
  const more = transfers.length > rows.length && html("li", { class: "muted" }, `and ${number(transfers.length - rows.length)} more`);
  update(panel, [
    html(
      "div",
      { class: "heading" },
      html("h2", {}, "Transfers"),
      html("span", { class: by.failed.length > 0 ? "summary error" : "summary" }, summary.filter(Boolean).join(", ")),
      html(
        "div",
        { class: "actions" },
        control(isFolded ? "Show" : "Hide"),
        control(isBusy ? "Cancel all" : "Clear"),
        by.failed.length > 0 && control("Retry failed"),
      ),
    ),
    html("progress", { value, max, "aria-label": "All transfers", hidden: !isBusy && "" }),
    !isFolded && html("ul", { class: "rows", tabindex: 0, "aria-label": "Files" }, rows, more),
  ]);
}

function changed() {
  if (!timer) timer = setTimeout(render, RENDER_MS);
}

/** @param {Transfer} transfer */
async function perform(transfer) {
  /** @type {(fields: Partial<Transfer>) => void} */
  const set = (fields) => {
    Object.assign(transfer, fields);
    changed();
  };
  const { signal } = transfer.stop;
  set({ state: "running" });
  try {
    await transfer.run({ signal, progress: (sent) => set({ sent, note: "" }), waiting: (note) => set({ note }) });
    set({ state: "done" });
  } catch (error) {
    set({ state: signal.aborted && !(error instanceof Leftover) ? "cancelled" : "failed", note: messageOf(error) });
  }
}

function startUploads() {
  while (uploading < UPLOADS_AT_ONCE && queue.length > 0) {
    const transfer = queue.shift();
    if (transfer?.state !== "queued") continue;
    uploading++;
    transfer.ended = perform(transfer).then(() => {
      uploading--;
      startUploads();
      if (uploading === 0) dispatchEvent(new Event("uploaded"));
    });
  }
}

/** @param {Transfer} transfer */
function start(transfer) {
  Object.assign(transfer, { state: "queued", sent: 0, note: "", stop: new AbortController() });
  changed();
  if (transfer.kind === "download") transfer.ended = perform(transfer);
  else queue.push(transfer);
  startUploads();
}

/** @param {Pick<Transfer, "name" | "kind" | "bytes" | "run">[]} added */
export function addTransfers(added) {
  if (!transfers.some(isActive)) transfers = transfers.filter((it) => it.state === "failed");
  for (const fields of added) {
    /** @type {Transfer} */
    const transfer = { ...fields, sent: 0, state: "queued", note: "", stop: new AbortController() };
    transfers.push(transfer);
    start(transfer);
  }
  render();
}

/** @param {Transfer} transfer */
function cancel(transfer) {
  if (transfer.state === "queued") transfer.state = "cancelled";
  transfer.stop.abort();
}

/**
 * Returns the paths that exist already. For a user who may write but not list, the result is empty.
 * @type {(bucket: string, folder: string, paths: string[]) => Promise<Set<string>>}
 */
export async function existing(bucket, folder, paths) {
  const tops = [...new Set(paths.map((path) => path.replace(/\/.*/s, "/")))];
  const [keys, prefixes] = [tops.filter((it) => !it.endsWith("/")), tops.filter((it) => it.endsWith("/"))];
  const found = await listSelected({ bucket, folder, keys, prefixes }, false, true).catch((error) => {
    if (error instanceof s3.S3Error && error.code === "AccessDenied") return [];
    throw error;
  });
  return new Set(found.map(({ key }) => key.slice(folder.length)));
}

/**
 * Queues files under their paths in `folder`. A path that ends with a slash is an empty folder.
 * @type {(bucket: string, folder: string, files: Picked[]) => Promise<void>}
 */
export async function uploadFiles(bucket, folder, files) {
  if (files.length > TRANSFERS_MAX) throw new Error(`choose at most ${number(TRANSFERS_MAX)} files, or use an S3 client`);
  const known = await existing(
    bucket,
    folder,
    files.map((it) => it.path),
  );
  const taken = files.map((it) => it.path).filter((path) => known.has(path) && !path.endsWith("/"));
  const question =
    taken.length === 1
      ? `${folder}${taken[0]} exists. Replace it?`
      : `${counted(taken.length, "file")} exist, such as ${folder}${taken[0]}. Replace them?`;
  const replaces = taken.length > 0 && confirmed(files.length > taken.length ? `${question} Cancel uploads only the others.` : question);
  const wanted = files.filter(({ path }) => replaces || !known.has(path));
  addTransfers(
    wanted.map(({ path, file }) => {
      const name = `${bucket}/${folder}${path}`;
      return { name, kind: "upload", bytes: file.size, run: uploader(name, file, known.has(path)) };
    }),
  );
}

/**
 * Starts the download of an archive and polls its progress. The browser saves the archive itself, so only the console's server knows the progress.
 * @type {(ticket: string, watch: Watch) => Promise<void>}
 */
async function followArchive(ticket, watch) {
  s3.save(ticket);
  for (let polls = 0; ; polls++) {
    await s3.pause(POLL_MS, watch.signal);
    const { sentBytes, isDone, error } = await s3.retried(() => s3.json("GET", `archive/${ticket}`), { waiting: watch.waiting });
    if (isDone) return;
    if (error) throw new Error(error);
    if (watch.signal.aborted || (sentBytes === 0 && polls > IDLE_POLLS_MAX)) {
      await s3.send("DELETE", `archive/${ticket}`, {});
      throw new Error("the download has not started");
    }
    watch.progress(sentBytes);
  }
}

/** @param {Selected} selection */
export async function downloadArchive(selection) {
  const { bucket, folder, keys, prefixes } = selection;
  const issue = () => s3.json("POST", "archive", {}, { body: JSON.stringify(selection) });
  const first = await issue();
  const tickets = [first.ticket];
  const name = `Zip of ${bucket}/${folder}${keys.length === 0 && prefixes.length === 1 ? prefixes[0] : ""}`;
  addTransfers([
    { name, kind: "download", bytes: first.bytes, run: async (watch) => followArchive(tickets.pop() ?? (await issue()).ticket, watch) },
  ]);
}

export function hasActiveTransfers() {
  return transfers.some(isActive);
}

/** Cancels all transfers while the login can still remove their parts, and clears the list. */
export async function endTransfers() {
  transfers.forEach(cancel);
  await Promise.race([Promise.all(transfers.map((it) => it.ended)), s3.pause(5000)]);
  transfers = [];
  render();
}

panel.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return;
  const { verb, index } = target.dataset;
  const chosen = index ? transfers.slice(Number(index), Number(index) + 1) : transfers;
  if (verb === "Cancel" || verb === "Cancel all") chosen.filter(isActive).forEach(cancel);
  else if (verb === "Retry") chosen.filter((it) => !isActive(it) && it.state !== "done").forEach(start);
  else if (verb === "Retry failed") chosen.filter((it) => it.state === "failed").forEach(start);
  else if (verb === "Clear") transfers = transfers.filter(isActive);
  else isFolded = !isFolded;
  render();
});
addEventListener("beforeunload", (event) => uploading > 0 && event.preventDefault());
