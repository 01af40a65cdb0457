// S3 requests, which the console's server signs with the visitor's access key.

const SESSION = "ozonide.s3.session";
const USER = "ozonide.s3.user";
const PART_BYTES_MIN = 64 * 2 ** 20;
const PARTS_MAX = 10_000;

/** @typedef {{headers?: Record<string, string>, body?: Blob | string, isData?: boolean, progress?: (sent: number) => void}} Options */

export function token() {
  return localStorage.getItem(SESSION);
}

/** The access key of the session, if there is one. */
export function user() {
  return localStorage.getItem(SESSION) && localStorage.getItem(USER);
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
 * Unlike `fetch`, XMLHttpRequest reports the progress of an upload, and parses XML under a policy that forbids DOMParser.
 * @type {(method: string, call: string, query: Record<string, string>, options?: Options) => Promise<XMLHttpRequest>}
 */
async function send(method, call, query, { headers, body, isData, progress } = {}) {
  const request = new XMLHttpRequest();
  request.open(method, `console/s3/${call}?${new URLSearchParams(query)}`);
  for (const [name, value] of Object.entries({ ...headers, "X-Console-Session": localStorage.getItem(SESSION) ?? "" })) {
    request.setRequestHeader(name, value);
  }
  if (isData) request.responseType = "blob";
  else if (call === "request") request.overrideMimeType("text/xml");
  if (progress) request.upload.onprogress = (event) => progress(event.loaded);
  await new Promise((resolve, reject) => {
    request.onload = resolve;
    request.onerror = () => reject(new Error("the connection to the console failed"));
    request.send(body);
  });
  if (request.status === 401) localStorage.removeItem(SESSION);
  // A copy and the completion of an upload can fail with status 200.
  const root = !isData && request.responseText.startsWith("<") ? request.responseXML?.documentElement : null;
  if (root?.localName === "Error") throw new Error(`${field(root, "Code")}: ${field(root, "Message")}`);
  if (request.status < 300) return request;
  const reason = { 403: "access denied", 404: "not found" }[request.status] ?? `HTTP status ${request.status}`;
  throw new Error((!isData && request.responseText.trim()) || reason);
}

/** @type {(method: string, path: string, query?: Record<string, string>, options?: Options) => Promise<XMLHttpRequest>} */
export function request(method, path, query = {}, options = {}) {
  return send(method, "request", { ...query, path }, options);
}

/** @type {(...parameters: Parameters<typeof request>) => Promise<Element | undefined>} */
export async function xml(...parameters) {
  return (await request(...parameters)).responseXML?.documentElement;
}

/** @type {(accessKey: string, secret: string) => Promise<void>} */
export async function logIn(accessKey, secret) {
  const { responseText } = await send("PUT", "session", {}, { body: JSON.stringify({ accessKey, secret }) });
  localStorage.setItem(SESSION, JSON.parse(responseText).token);
  localStorage.setItem(USER, accessKey);
}

export async function logOut() {
  try {
    if (user()) await send("DELETE", "session", {});
  } finally {
    localStorage.removeItem(SESSION);
    localStorage.removeItem(USER);
  }
}

/** @type {(path: string, seconds: string) => Promise<string>} */
export async function share(path, seconds) {
  return JSON.parse((await send("POST", "share", { path, seconds })).responseText).url;
}

/** @type {(path: string, versionId?: string) => Promise<void>} */
export async function download(path, versionId) {
  /** @type {Record<string, string>} */
  const version = versionId ? { versionId } : {};
  // The browser would not tell the page that a download was denied.
  await request("HEAD", path, version);
  const { ticket } = JSON.parse((await send("POST", "download", { path, ...version })).responseText);
  Object.assign(document.createElement("a"), { href: `console/s3/download/${ticket}`, download: "" }).click();
}

/**
 * Makes a copy of a version the latest one.
 * @type {(path: string, versionId: string) => Promise<unknown>}
 */
export function restore(path, versionId) {
  const source = `/${path.split("/").map(encodeURIComponent).join("/")}?versionId=${encodeURIComponent(versionId)}`;
  return request("PUT", path, {}, { headers: { "X-Amz-Copy-Source": source } });
}

/** @type {(path: string, file: File, progress: (sent: number) => void) => Promise<unknown>} */
export async function upload(path, file, progress) {
  const headers = { "Content-Type": file.type || "application/octet-stream" };
  const partBytes = Math.max(PART_BYTES_MIN, Math.ceil(file.size / PARTS_MAX));
  if (file.size <= partBytes) return request("PUT", path, {}, { headers, body: file, progress });
  const uploadId = field(await xml("POST", path, { uploads: "" }, { headers, body: new Blob() }), "UploadId");
  try {
    let parts = "";
    for (let [start, number] = [0, 1]; start < file.size; start += partBytes, number++) {
      const options = { body: file.slice(start, start + partBytes), progress: (/** @type {number} */ sent) => progress(start + sent) };
      const response = await request("PUT", path, { uploadId, partNumber: String(number) }, options);
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${response.getResponseHeader("ETag")}</ETag></Part>`;
    }
    return await request("POST", path, { uploadId }, { body: `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>` });
  } catch (error) {
    await Promise.allSettled([request("DELETE", path, { uploadId })]);
    throw error;
  }
}
