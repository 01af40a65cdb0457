// What the forms of the pages do, and the message that reports it.

import { addRule, removeRule } from "./bucket.js";
import { dataLink } from "./data.js";
import { html, update } from "./dom.js";
import { bytes, counted, messageOf } from "./format.js";
import * as s3 from "./s3.js";
import { put } from "./server.js";

const MESSAGE_MS = 5000;

let timer = 0;
let uploads = 0;

/** @type {(tone: Tone, ...content: Content[]) => void} */
function report(tone, ...content) {
  clearTimeout(timer);
  const close = ["critical", "warning"].includes(tone) && html("button", { type: "button" }, "Close");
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

/** @type {(user: string, secret: string | undefined) => Element} */
function newSecret(user, secret) {
  const field = html("input", { readonly: "", value: secret, "aria-label": "New secret" });
  return html("div", {}, html("p", { class: "line" }, `Copy the secret of ${user} now. It is not shown again.`), field);
}

/** @type {(change: string, values: Record<string, string>) => ReturnType<typeof put>} */
function changeSnapshot(change, { path = "", ...values }) {
  return put(`snapshots?${new URLSearchParams({ path })}`, { change, ...values });
}

/**
 * An action after which the page is reloaded.
 * @type {(what: string, run: (values: Record<string, string>) => Promise<unknown>, done?: string) => (typeof ACTIONS)[string]}
 */
function change(what, run, done) {
  return { failure: `Failed to ${what}`, reloads: true, run: async (values) => run(values).then((result) => done ?? result) };
}

/**
 * `run` may return a message, or an element that stays until it is closed. `reloads`: the page shows something else afterwards.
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
  deleteObject: change("delete the object", async ({ path = "" }) => {
    await s3.request("DELETE", path);
    const [bucket = "", ...parts] = path.split("/");
    if (/[?&]key=/.test(location.hash)) location.hash = dataLink({ bucket, prefix: parts.join("/").replace(/[^/]*$/, "") });
    return "Deleted the object.";
  }),
  setVersioning: change("change versioning", ({ bucket = "", status }) =>
    s3.request(
      "PUT",
      bucket,
      { versioning: "" },
      { body: `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>` },
    ),
  ),
  addRule: change("add the rule", addRule),
  removeRule: change("remove the rule", ({ bucket = "", rule = "" }) => removeRule(bucket, rule), "Removed the rule."),
  saveBucketPolicy: change(
    "save the policy",
    ({ bucket = "", document }) => s3.request("PUT", bucket, { policy: "" }, { body: document }),
    "Saved the policy.",
  ),
  removeBucketPolicy: change("remove the policy", ({ bucket = "" }) => s3.request("DELETE", bucket, { policy: "" }), "Removed the policy."),
  createSnapshot: change("take the snapshot", async (values) => `Took the snapshot ${(await changeSnapshot("create", values)).name}.`),
  deleteSnapshot: change("delete the snapshot", (values) => changeSnapshot("delete", values), "Deleted the snapshot."),
  restoreSnapshot: change("restore from the snapshot", async (values) => {
    report("neutral", "Restoring. Keep this page open.");
    return `Restored ${counted(Number((await changeSnapshot("restore", values)).restored), "key")}.`;
  }),
  addUser: change("add the user", async ({ user = "" }) =>
    newSecret(user, (await put("users", { change: "addUser", user: user.trim() })).secret),
  ),
  renewSecret: change("renew the secret", async ({ user = "" }) =>
    newSecret(user, (await put("users", { change: "renewSecret", user })).secret),
  ),
  removeUser: change("remove the user", async ({ user = "" }) => {
    await put("users", { change: "removeUser", user });
    location.hash = "#/users";
    return `Removed ${user}.`;
  }),
  joinGroup: change("add the user to the group", (values) => put("users", { change: "joinGroup", ...values })),
  leaveGroup: change("remove the user from the group", (values) => put("users", { change: "leaveGroup", ...values })),
  savePolicy: change("save the policy", (values) => put("users", values), "Saved the policy."),
  removePolicy: change("remove the policy", (values) => put("users", values), "Removed the policy."),
};

/** @type {(form: HTMLFormElement, entered: Record<string, string>, reload: () => Promise<void>) => Promise<void>} */
export async function submit(form, entered, reload) {
  const action = ACTIONS[form.dataset.action ?? ""];
  if (!action || form.ariaBusy || (form.dataset.question && !confirm(form.dataset.question))) return;
  form.ariaBusy = "true";
  try {
    const message = await action.run({ ...entered, ...JSON.parse(form.dataset.values ?? "{}") }, new FormData(form));
    if (typeof message === "string") report("ok", message);
    else if (message instanceof Element) report("warning", message);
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
