// What the forms of the data pages do, and the message that reports it.

import { dataLink } from "./data.js";
import { html, update } from "./dom.js";
import { bytes, counted, messageOf } from "./format.js";
import * as s3 from "./s3.js";

const MESSAGE_MS = 5000;

let timer = 0;
let uploads = 0;

/** @type {(tone: Tone, ...content: Content[]) => void} */
function report(tone, ...content) {
  clearTimeout(timer);
  const close = tone === "critical" && html("button", { type: "button" }, "Close");
  update(activity(), html("div", { class: `notice ${tone}` }, html("div", {}, content), close));
  if (tone === "ok") timer = setTimeout(() => update(activity(), null), MESSAGE_MS);
}

function activity() {
  return /** @type {Element} */ (document.querySelector("#activity"));
}

/**
 * A user who may write but not list is not asked.
 * @type {(bucket: string, key: string) => Promise<boolean>}
 */
async function mayWrite(bucket, key) {
  const query = { "list-type": "2", prefix: key, "max-keys": "1", "encoding-type": "url" };
  const root = await s3.xml("GET", bucket, query).catch(() => undefined);
  return s3.decoded(s3.children(root, "Contents")[0], "Key") !== key || confirm(`${key} exists. Replace it?`);
}

/** @type {(bucket: string, prefix: string, files: File[]) => Promise<string>} */
async function upload(bucket, prefix, files) {
  let count = 0;
  uploads++;
  try {
    for (const file of files) {
      if (!(await mayWrite(bucket, prefix + file.name))) continue;
      const text = `Uploading ${file.name} (${bytes(file.size)})`;
      const progress = (/** @type {number} */ value) =>
        report("neutral", text, html("progress", { value, max: file.size || 1, "aria-label": text }));
      progress(0);
      await s3.upload(`${bucket}/${prefix}${file.name}`, file, progress);
      count++;
    }
  } finally {
    uploads--;
  }
  return `Uploaded ${counted(count, "file")}.`;
}

/**
 * `run` may return a message. `reloads`: the page shows something else afterwards.
 * @type {Record<string, {failure: string, reloads: boolean, run: (values: Record<string, string>, form: FormData) => Promise<unknown>}>}
 */
const ACTIONS = {
  logIn: { failure: "Login failed", reloads: true, run: ({ accessKey = "", secret = "" }) => s3.logIn(accessKey.trim(), secret.trim()) },
  createBucket: {
    failure: "Failed to create the bucket",
    reloads: false,
    async run({ bucket = "" }) {
      if (bucket.includes("/")) throw new Error("its name must not contain a slash");
      await s3.request("PUT", bucket);
      location.hash = dataLink({ bucket });
    },
  },
  upload: {
    failure: "Upload failed",
    reloads: true,
    run: ({ bucket = "", prefix = "" }, form) => upload(bucket, prefix, /** @type {File[]} */ (form.getAll("files"))),
  },
  download: { failure: "Download failed", reloads: false, run: ({ path = "", versionId }) => s3.download(path, versionId) },
  restore: {
    failure: "Failed to restore the version",
    reloads: true,
    run: ({ path = "", versionId = "" }) => s3.restore(path, versionId).then(() => "A copy of that version is now the latest one."),
  },
  share: {
    failure: "Failed to create the link",
    reloads: false,
    async run({ path = "", seconds = "" }) {
      const input = html("input", { readonly: "", value: await s3.share(path, seconds), "aria-label": "Presigned URL" });
      document.querySelector("#link")?.replaceChildren(input);
      /** @type {HTMLInputElement} */ (input).select();
    },
  },
};

/** @type {(form: HTMLFormElement, entered: Record<string, string>, reload: () => Promise<void>) => Promise<void>} */
export async function submit(form, entered, reload) {
  const action = ACTIONS[form.dataset.action ?? ""];
  if (!action || form.ariaBusy) return;
  form.ariaBusy = "true";
  try {
    const message = await action.run({ ...entered, ...JSON.parse(form.dataset.values ?? "{}") }, new FormData(form));
    if (typeof message === "string") report("ok", message);
    else update(activity(), null);
    if (action.reloads) await reload();
  } catch (error) {
    report("critical", `${action.failure}: ${messageOf(error)}`);
  } finally {
    form.ariaBusy = null;
  }
}

activity().addEventListener("click", (event) => event.target instanceof HTMLButtonElement && update(activity(), null));
addEventListener("beforeunload", (event) => uploads > 0 && event.preventDefault());
