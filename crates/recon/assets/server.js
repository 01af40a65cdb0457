// Requests to the console's server, and the session of a secure cluster.

import { token as s3Token } from "./s3.js";

const SESSION = "ozonide.session";
const TIMEOUT_MS = 20_000;

/** The server returned an error. */
export class Rejection extends Error {
  /**
   * @param {Response} response
   * @param {string} text
   */
  constructor(response, text) {
    super(text.trim() || `HTTP status ${response.status}`);
    this.status = response.status;
    this.wantsKerberos = response.headers.get("WWW-Authenticate") === "Negotiate";
    this.wantsAccessKey = text.includes("access key");
  }
}

/** @type {(method: string, path: string, headers?: Record<string, string>, body?: string) => Promise<Response>} */
async function send(method, path, headers = {}, body = undefined) {
  // In a cluster without security, an access key names the visitor.
  const token = localStorage.getItem(SESSION) ?? s3Token();
  const response = await fetch(`console/${path}`, {
    method,
    headers: token ? { ...headers, "X-Console-Session": token } : headers,
    body,
    // A restore takes as long as it has keys.
    signal: body ? null : AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.status === 401) localStorage.removeItem(SESSION);
  if (!response.ok) throw new Rejection(response, await response.text());
  return response;
}

/**
 * @template T
 * @param {string} path
 * @returns {Promise<T>}
 */
export async function get(path) {
  return (await send("GET", path)).json();
}

/** @type {(path: string, change: Record<string, string>) => Promise<Record<string, string>>} */
export async function put(path, change) {
  return (await send("PUT", path, {}, JSON.stringify(change))).json();
}

export function hasSession() {
  return localStorage.getItem(SESSION) !== null;
}

/** @param {string} authorization */
export async function logIn(authorization) {
  const { token } = await (await send("POST", "session", { Authorization: authorization })).json();
  localStorage.setItem(SESSION, token);
}

export async function logOut() {
  try {
    await send("DELETE", "session");
  } finally {
    localStorage.removeItem(SESSION);
  }
}
