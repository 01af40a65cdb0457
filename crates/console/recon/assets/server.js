// Requests to the console's server.

import { token } from "./me.js";
import { reasonOf } from "./s3.js";

const TIMEOUT_MS = 20_000;

/** The server returned an error. */
export class Rejection extends Error {
  /**
   * @param {Response} response
   * @param {string} text
   */
  constructor(response, text) {
    super(reasonOf(response.status, response.headers.get("Content-Type"), text));
    this.status = response.status;
  }
}

/** @type {(method: string, path: string, headers?: Record<string, string>, body?: string) => Promise<Response>} */
export async function send(method, path, headers = {}, body = undefined) {
  const response = await fetch(`console/${path}`, {
    method,
    headers: { ...headers, "X-Console-Session": token() },
    body,
    // A change has no timeout, because the time of a snapshot restore grows with its number of keys.
    signal: body ? null : AbortSignal.timeout(TIMEOUT_MS),
  });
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

/** @type {(path: string, change: Record<string, unknown>) => Promise<Record<string, string>>} */
export async function put(path, change) {
  return (await send("PUT", path, {}, JSON.stringify(change))).json();
}
