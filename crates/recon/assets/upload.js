// Uploads one file, in parts if it is large. Each request is retried, and an upload that ends early is aborted.

import { messageOf } from "./format.js";
import { escaped, field, request, requestOnExit, retried, S3Error, xml } from "./s3.js";

const PART_BYTES_MIN = 64 * 2 ** 20;
const PARTS_MAX = 10_000;

/** The paths of the multipart uploads in progress, by their ids. */
const unfinished = new Map();

/** The parts of an upload could not be removed. */
export class Leftover extends Error {}

/**
 * The headers that keep an upload from replacing an object. Only the first attempt has them: it may have succeeded without a response.
 * @typedef {() => Record<string, string>} Guard
 */

/** @type {(path: string, file: Blob, replaces: boolean) => (watch: Watch) => Promise<unknown>} */
export function uploader(path, file, replaces) {
  const guards = replaces || path.endsWith("/") ? [] : [{ "If-None-Match": "*" }];
  return (watch) =>
    upload(path, file, watch, () => guards.pop() ?? {}).catch((error) => {
      throw error.code === "PreconditionFailed" ? new Error("an object of this name exists; Retry replaces it") : error;
    });
}

/** @type {(path: string, file: Blob, watch: Watch, guard: Guard) => Promise<unknown>} */
async function upload(path, file, watch, guard) {
  const { signal, progress } = watch;
  const headers = { "Content-Type": file.type || "application/octet-stream" };
  const partBytes = Math.max(PART_BYTES_MIN, Math.ceil(file.size / PARTS_MAX));
  if (file.size <= partBytes)
    return retried(() => request("PUT", path, {}, { headers: { ...headers, ...guard() }, body: file, progress, signal }), watch);

  // A cancellation waits for this response, because only that names the upload.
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
    return await retried(() => request("POST", path, { uploadId }, { headers: guard(), body }), watch);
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
