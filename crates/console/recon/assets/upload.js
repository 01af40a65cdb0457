// Uploads one file, in parts if it is large. Each request is retried, and an upload that ends early is aborted.

import { messageOf } from "./format.js";
import { escaped, field, request, requestOnExit, retried, S3Error, xml } from "./s3.js";

const PART_BYTES_MIN = 64 * 2 ** 20;
const COMPARED_BYTES = 8 * 2 ** 20;
const PARTS_MAX = 10_000;

/** The paths of the multipart uploads in progress, by their ids. */
const unfinished = new Map();

/** The parts of an upload could not be removed. */
export class Leftover extends Error {}

/** @type {(path: string, file: Blob, watch: Watch) => Promise<boolean>} */
async function hasContent(path, file, watch) {
  const head = await retried(() => request("HEAD", path), watch);
  if (Number(head.getResponseHeader("Content-Length")) !== file.size) return false;
  for (let start = 0; start < file.size; start += COMPARED_BYTES) {
    const headers = { Range: `bytes=${start}-${start + COMPARED_BYTES - 1}`, "If-Match": head.getResponseHeader("ETag") ?? "" };
    const stored = (await retried(() => request("GET", path, {}, { headers, isData: true }), watch)).response;
    const [theirs, own] = [
      new Uint8Array(await stored.arrayBuffer()),
      new Uint8Array(await file.slice(start, start + COMPARED_BYTES).arrayBuffer()),
    ];
    if (own.some((byte, at) => byte !== theirs[at])) return false;
  }
  return true;
}

/**
 * Returns the function that uploads a file. Without `replaces`, an existing object makes the first attempt fail, and only a retry replaces it.
 * @type {(path: string, file: Blob, replaces: boolean) => (watch: Watch) => Promise<unknown>}
 */
export function uploader(path, file, replaces) {
  let mayReplace = replaces || path.endsWith("/");
  return (watch) =>
    upload(path, file, watch, mayReplace ? {} : { "If-None-Match": "*" }).catch(async (error) => {
      if (error.code !== "PreconditionFailed") throw error;
      // An earlier attempt whose response was lost may have written the object.
      if (await hasContent(path, file, watch).catch(() => false)) return;
      mayReplace = true;
      throw new Error("an object of this name exists; Retry replaces it");
    });
}

/** @type {(path: string, file: Blob, watch: Watch, guard: Record<string, string>) => Promise<unknown>} */
async function upload(path, file, watch, guard) {
  const { signal, progress } = watch;
  const headers = { "Content-Type": file.type || "application/octet-stream" };
  const partBytes = Math.max(PART_BYTES_MIN, Math.ceil(file.size / PARTS_MAX));
  if (file.size <= partBytes)
    return retried(() => request("PUT", path, {}, { headers: { ...headers, ...guard }, body: file, progress, signal }), watch);

  // This request cannot be cancelled, because only its response names the upload to abort.
  const uploadId = field(await retried(() => xml("POST", path, { uploads: "" }, { headers, body: new Blob() }), watch), "UploadId");
  unfinished.set(uploadId, path);
  try {
    let parts = "";
    for (let [start, number] = [0, 1]; start < file.size; start += partBytes, number++) {
      const options = {
        body: file.slice(start, start + partBytes),
        signal,
        isPart: true,
        progress: (/** @type {number} */ sent) => progress(start + sent),
      };
      const response = await retried(() => request("PUT", path, { uploadId, partNumber: String(number) }, options), watch);
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${escaped(response.getResponseHeader("ETag") ?? "")}</ETag></Part>`;
    }
    const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
    return await retried(() => request("POST", path, { uploadId }, { headers: guard, body }), watch);
  } catch (error) {
    await retried(() => request("DELETE", path, { uploadId }), { waiting: watch.waiting }).catch((failure) => {
      if (failure instanceof S3Error && failure.code === "NoSuchUpload") return;
      const cause = signal.aborted ? "Cancelled" : messageOf(error);
      throw new Leftover(`${cause}. Failed to remove its parts; abort the upload in the bucket's settings.`);
    });
    throw error;
  } finally {
    unfinished.delete(uploadId);
  }
}

addEventListener("pagehide", () => {
  for (const [uploadId, path] of unfinished) requestOnExit("DELETE", path, { uploadId });
});
