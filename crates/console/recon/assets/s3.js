// S3 requests, which the console's server signs with the visitor's credentials.

import { token } from "./me.js";

/** The timeouts for a connection that has gone silent. Normally the console's server times out earlier, and reports the cause. */
const READ_SILENCE_MS = 20_000;
const WRITE_SILENCE_MS = 90_000;
const ATTEMPTS_MAX = 12;
const BACKOFF_MS_MAX = 15_000;
const STATUSES = new Map([
  [403, "access denied"],
  [404, "not found"],
  [413, "a proxy rejected the request as too large; its administrator must raise the limit"],
  [502, "a proxy failed to reach the console"],
  [504, "the request timed out"],
]);

/** @typedef {{headers?: Record<string, string>, body?: Blob | string, isData?: boolean, isPart?: boolean} & Partial<Watch>} Options */

/** Follows the browser's events, and not `navigator.onLine`: that is false on a machine without a network, although it reaches its own console. */
let isOnline = true;
for (const type of ["online", "offline"]) {
  addEventListener(type, () => {
    isOnline = type === "online";
  });
}

export class S3Error extends Error {
  /**
   * @param {string} message
   * @param {number} status 0 if there was no response.
   * @param {string} code
   */
  constructor(message, status, code = "") {
    super(message);
    this.status = status;
    this.code = code;
    this.isTransient = [0, 408, 429, 500, 502, 503, 504].includes(status) || ["InternalError", "SlowDown", "RequestTimeout"].includes(code);
  }
}

/**
 * The message for an HTTP error. The console's own errors are plain text; any other body comes from a proxy, and is not shown.
 * @type {(status: number, type: string | null, text: string) => string}
 */
export function reasonOf(status, type, text) {
  return (type?.startsWith("text/plain") && text.trim()) || (STATUSES.get(status) ?? `HTTP status ${status}`);
}

/**
 * Ignores the errors with which S3 reports that a setting is not set, and throws any other.
 * @param {unknown} error
 */
export function unlessUnset(error) {
  const codes = [
    "NoSuchBucketPolicy",
    "NoSuchLifecycleConfiguration",
    "ObjectLockConfigurationNotFoundError",
    "OwnershipControlsNotFoundError",
  ];
  if (!(error instanceof S3Error && codes.includes(error.code))) throw error;
  return undefined;
}

/**
 * Escapes text for an XML document. White space is escaped too, because a parser would change line breaks, and may trim spaces.
 * @param {string} text
 */
export function escaped(text) {
  return text.replace(/[&<>\s\p{Cc}]/gu, (character) => `&#${character.charCodeAt(0)};`);
}

/**
 * The text of the first child element with this name.
 * @type {(parent: Element | null | undefined, name: string) => string}
 */
export function field(parent, name) {
  return children(parent, name)[0]?.textContent ?? "";
}

/** @type {(parent: Element | null | undefined, ...names: string[]) => Element[]} */
export function children(parent, ...names) {
  return [...(parent?.children ?? [])].filter((child) => names.includes(child.localName));
}

/**
 * A field of a listing with `encoding-type=url`.
 * @type {typeof field}
 */
export function decoded(parent, name) {
  return decodeURIComponent(field(parent, name).replaceAll("+", " "));
}

/**
 * Sends the request, and waits for its whole response. Once the body is sent the request may take effect, so from then on `signal` aborts
 * it only if it uploads a part.
 * @type {(request: XMLHttpRequest, silenceMs: number, options: Options) => Promise<unknown>}
 */
function exchange(request, silenceMs, { body, progress, signal, isPart }) {
  signal?.throwIfAborted();
  let timer = 0;
  const cancel = () => request.abort();
  const ended = new Promise((resolve, reject) => {
    const expire = () => {
      reject(new S3Error("the request to the console timed out", 0));
      request.abort();
    };
    const moved = () => {
      clearTimeout(timer);
      timer = setTimeout(expire, silenceMs);
    };
    request.onload = resolve;
    request.onprogress = moved;
    request.onerror = () => reject(new S3Error("the connection to the console failed", 0));
    request.onabort = () => reject(new Error("the request was cancelled"));
    request.upload.onload = () => isPart || signal?.removeEventListener("abort", cancel);
    request.upload.onprogress = (event) => {
      moved();
      progress?.(event.loaded);
    };
    if (body instanceof Blob && body.size > 0) signal?.addEventListener("abort", cancel);
    moved();
    request.send(body);
  });
  return ended.finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", cancel);
  });
}

/**
 * Sends a request with XMLHttpRequest. Unlike `fetch`, that reports the progress of an upload, and parses XML under a content security
 * policy that forbids DOMParser.
 * @type {(method: string, call: string, query: Record<string, string>, options?: Options) => Promise<XMLHttpRequest>}
 */
export async function send(method, call, query, options = {}) {
  const { headers, body, isData } = options;
  const request = new XMLHttpRequest();
  request.open(method, `console/s3/${call}?${new URLSearchParams(query)}`);
  for (const [name, value] of Object.entries({ ...headers, "X-Console-Session": token() })) request.setRequestHeader(name, value);
  if (isData) request.responseType = "blob";
  else if (call === "request") request.overrideMimeType("text/xml");
  await exchange(request, ["GET", "HEAD"].includes(method) ? READ_SILENCE_MS : WRITE_SILENCE_MS, options).catch(async (error) => {
    // A file that cannot be read looks like a lost connection.
    const isReadable =
      body instanceof Blob &&
      (await body
        .slice(0, 1)
        .arrayBuffer()
        .then(Boolean, () => false));
    throw body instanceof Blob && !isReadable ? new Error("the file was changed or removed; choose it again") : error;
  });
  const { status } = request;
  if (status === 401) dispatchEvent(new Event("unauthorized"));
  // A copy and the completion of an upload can fail with status 200.
  const isRelayed = request.getResponseHeader("Content-Type") === "application/octet-stream";
  const root = !isData && isRelayed && request.responseText.trimStart().startsWith("<") ? request.responseXML?.documentElement : null;
  if (root?.localName === "Error") throw new S3Error(`${field(root, "Code")}: ${field(root, "Message")}`, status, field(root, "Code"));
  if (status < 300) return request;
  throw new S3Error(reasonOf(status, request.getResponseHeader("Content-Type"), isData ? "" : request.responseText), status);
}

/** @type {(method: string, call: string, query?: Record<string, string>, options?: Options) => Promise<any>} */
export async function json(method, call, query = {}, options = {}) {
  return JSON.parse((await send(method, call, query, options)).responseText);
}

/**
 * Waits, but no longer than until `signal` aborts or the network returns.
 * @type {(ms: number, signal?: AbortSignal) => Promise<void>}
 */
export async function pause(ms, signal) {
  const listeners = new AbortController();
  await new Promise((resolve) => {
    setTimeout(resolve, ms);
    signal?.addEventListener("abort", resolve, { signal: listeners.signal });
    addEventListener("online", resolve, { signal: listeners.signal });
  });
  listeners.abort();
}

/**
 * Repeats `run` after transient errors, for about two minutes. Time in which the browser is offline does not count.
 * @template T
 * @param {() => Promise<T>} run
 * @param {Partial<Watch>} watch
 * @returns {Promise<T>}
 */
export async function retried(run, { signal, waiting } = {}) {
  for (let attempts = 1; ; attempts += Number(isOnline)) {
    signal?.throwIfAborted();
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof S3Error && error.isTransient) || attempts === ATTEMPTS_MAX) throw error;
      signal?.throwIfAborted();
      waiting?.(isOnline ? `Retrying: ${error.message}` : "Waiting for the network");
      await pause(isOnline ? Math.min(250 * 2 ** attempts, BACKOFF_MS_MAX) : BACKOFF_MS_MAX, signal);
    }
  }
}

/**
 * A request that outlives the page.
 * @type {(method: string, path: string, query: Record<string, string>) => void}
 */
export function requestOnExit(method, path, query) {
  const headers = { "X-Console-Session": token() };
  fetch(`console/s3/request?${new URLSearchParams({ ...query, path })}`, { method, headers, keepalive: true }).catch(() => {});
}

/** @type {(method: string, path: string, query?: Record<string, string>, options?: Options) => Promise<XMLHttpRequest>} */
export function request(method, path, query = {}, options = {}) {
  return send(method, "request", { ...query, path }, options);
}

/** @type {(...parameters: Parameters<typeof request>) => Promise<Element | undefined>} */
export async function xml(...parameters) {
  return (await request(...parameters)).responseXML?.documentElement;
}

/** @type {(path: string, seconds: string) => Promise<{url: string, expiresMs: number, isShortened: boolean}>} */
export function share(path, seconds) {
  return json("POST", "share", { path, seconds });
}

/** @type {(path: string, version?: Record<string, string>) => Promise<string>} */
export async function ticket(path, version = {}) {
  return (await json("POST", "download", { path, ...version })).ticket;
}

/** @param {string} ticket */
export function downloadUrl(ticket) {
  return `console/s3/download/${ticket}`;
}

/**
 * Hands a download to the browser, which writes it to the disk and can resume it.
 * @param {string} ticket
 */
export function save(ticket) {
  Object.assign(document.createElement("a"), { href: downloadUrl(ticket), download: "" }).click();
}

/** @type {(path: string, versionId?: string) => Promise<void>} */
export async function download(path, versionId) {
  /** @type {Record<string, string>} */
  const version = versionId ? { versionId } : {};
  // A HEAD comes first, because the browser would not tell the page that a download was denied.
  await request("HEAD", path, version);
  save(await ticket(path, version));
}

/**
 * The headers of a copy of the object that `head` describes. S3 does not copy the encryption, the storage class and the website redirect by itself.
 * @type {(path: string, head: XMLHttpRequest, versionId?: string) => Record<string, string>}
 */
export function copyHeaders(path, head, versionId) {
  const version = versionId ? `?versionId=${encodeURIComponent(versionId)}` : "";
  const names = [
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
  ];
  const kept = names.map((name) => [name, head.getResponseHeader(name)]).filter(([, value]) => value);
  return { ...Object.fromEntries(kept), "X-Amz-Copy-Source": `/${path.split("/").map(encodeURIComponent).join("/")}${version}` };
}

/**
 * Makes a copy of a version the latest one.
 * @type {(path: string, versionId: string, condition?: Record<string, string>) => Promise<unknown>}
 */
export async function restore(path, versionId, condition) {
  const headers = copyHeaders(path, await request("HEAD", path, { versionId }), versionId);
  return request("PUT", path, {}, { headers: { ...headers, ...condition } });
}
