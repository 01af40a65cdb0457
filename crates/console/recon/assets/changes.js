// The actions behind the forms of the pages, and the message that reports their result.

import { addRule, enforceOwnership, removeRule, setObjectLock, setQuota, setVersioning } from "./bucket.js";
import { createBucket, deleteBuckets, showTemporaryKeys } from "./buckets.js";
import { dataLink } from "./data.js";
import { deleteSelected } from "./deletion.js";
import { confirmed } from "./dialog.js";
import { html, update } from "./dom.js";
import { onFiles } from "./dropped.js";
import { selectionOf } from "./folder.js";
import { date, messageOf } from "./format.js";
import { logInByKerberos, logInByKey, logInByKeyFile, logInBySso } from "./login.js";
import { rename, transferSelected } from "./moves.js";
import { openFile, setTag } from "./object.js";
import { checked, grant, makePublic, otherLevels, readyMade, revoke } from "./policies.js";
import { restoreDeleted, restoreFromSnapshot } from "./restores.js";
import * as s3 from "./s3.js";
import { selectedNames } from "./selection.js";
import { put, Rejection } from "./server.js";
import { downloadArchive, uploadFiles } from "./transfers.js";

const MESSAGE_MS = 5000;
/** The result of an action whose question the visitor has declined. The page stays as it is, with its selection. */
const DECLINED = Symbol();

let timer = 0;

/** @type {(tone: Tone, ...content: Content[]) => void} */
function report(tone, ...content) {
  clearTimeout(timer);
  const close = ["critical", "warning"].includes(tone) && html("button", { type: "button" }, "Close");
  update(activity(), html("div", { class: `notice ${tone}` }, html("div", {}, content), close));
  if (tone === "ok") timer = setTimeout(() => update(activity(), null), MESSAGE_MS);
}

/** @param {string} text */
function progress(text) {
  report("neutral", text);
}

function activity() {
  return /** @type {Element} */ (document.querySelector("#activity"));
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

/** @type {(values: Record<string, string>) => string} */
const holders = ({ role }) => (role ? "roles" : "users");

/** @type {(failure: string, run: () => Promise<unknown>) => Promise<unknown>} */
export function attempt(failure, run) {
  return run().catch((error) => report("critical", `${failure}: ${messageOf(error)}`));
}

/**
 * An action after which the page is reloaded.
 * @type {(what: string, run: (values: Record<string, string>) => Promise<unknown>, done?: string) => (typeof ACTIONS)[string]}
 */
function change(what, run, done) {
  return { failure: `Failed to ${what}`, reloads: true, run: async (values) => run(values).then((result) => done ?? result) };
}

/** @type {(kind: Parameters<typeof deleteSelected>[1]) => (typeof ACTIONS)[string]} */
function deletion(kind) {
  return {
    ...change("delete", async (values) => (await deleteSelected(selectionOf(values), kind, progress)) ?? DECLINED),
    isPiecemeal: true,
  };
}

/**
 * The actions by name. `run` may return a message, or an element that stays until it is closed. With `reloads`, the page is reloaded after
 * a success. With `isPiecemeal`, the action can succeed in part, so the page is also reloaded after a failure.
 * @type {Record<string, {failure: string, reloads: boolean, isPiecemeal?: boolean, run: (values: Record<string, string>) => Promise<unknown>}>}
 */
const ACTIONS = {
  logInByKey: { failure: "Login failed", reloads: true, run: logInByKey },
  logInByKeyFile: { failure: "Login failed", reloads: true, run: logInByKeyFile },
  logInByKerberos: { failure: "Login failed", reloads: true, run: logInByKerberos },
  logInBySso: { failure: "Login failed", reloads: false, run: logInBySso },
  createBucket: {
    failure: "Failed to create the bucket",
    reloads: false,
    async run({ bucket = "" }) {
      await createBucket(bucket);
      location.hash = dataLink({ bucket });
    },
  },
  createFolder: change("create the folder", async ({ bucket = "", prefix = "", name = "" }) => {
    const parts = name.trim().replace(/\/$/, "").split("/");
    if (parts.some((part) => ["", ".", ".."].includes(part))) throw new Error("no part of its name may be empty, . or ..");
    await s3.request("PUT", `${bucket}/${prefix}${parts.join("/")}/`, {}, { body: new Blob() });
  }),
  downloadSelected: {
    failure: "Download failed",
    reloads: false,
    run(values) {
      const selection = selectionOf(values);
      const { bucket, folder, keys, prefixes } = selection;
      return keys.length === 1 && prefixes.length === 0 ? s3.download(`${bucket}/${folder}${keys[0]}`) : downloadArchive(selection);
    },
  },
  moveSelected: { failure: "Failed to move", reloads: false, run: (values) => transferSelected("move", selectionOf(values)) },
  copySelected: { failure: "Failed to copy", reloads: false, run: (values) => transferSelected("copy", selectionOf(values)) },
  rename: {
    failure: "Failed to rename",
    reloads: false,
    async run(values) {
      const { bucket = "", prefix = "" } = values;
      // The page of a renamed object would be empty, so its folder is opened.
      if ((await rename(selectionOf(values))) && !document.querySelector("[data-place]")) location.hash = dataLink({ bucket, prefix });
    },
  },
  showTemporaryKeys: { failure: "Failed to get temporary keys", reloads: false, run: showTemporaryKeys },
  downloadFile: { failure: "Download failed", reloads: false, run: async ({ path = "" }) => s3.save((await openFile(path)).ticket) },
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
      const { url, expiresMs, isShortened } = await s3.share(path, seconds);
      const input = html("input", { readonly: "", value: url, "aria-label": "Presigned URL" });
      const end = `The link expires ${isShortened ? "with the credentials of your login, " : ""}on ${date(expiresMs)}.`;
      document.querySelector("#link")?.replaceChildren(input, html("p", { class: "legend" }, end));
      /** @type {HTMLInputElement} */ (input).select();
    },
  },
  deleteSelected: deletion("current"),
  deleteNoncurrent: deletion("noncurrent"),
  deleteVersions: deletion("all"),
  deleteObject: change("delete the object", async ({ bucket = "", key = "", etag = "" }) => {
    await s3.request("DELETE", `${bucket}/${key}`, {}, { headers: etag ? { "If-Match": etag } : {} }).catch((error) => {
      throw error.code === "PreconditionFailed" ? new Error("it was changed after this page was loaded") : error;
    });
    location.hash = dataLink({ bucket, prefix: key.replace(/[^/]*$/, "") });
    return "Deleted the object.";
  }),
  deleteVersion: change(
    "delete the version",
    ({ path = "", versionId = "" }) => s3.request("DELETE", path, { versionId }),
    "Deleted the version.",
  ),
  deleteBuckets: {
    ...change("delete", async ({ bucket }) => {
      const message = await deleteBuckets(bucket ? [bucket] : selectedNames());
      if (message && bucket) location.hash = "#/data";
      return message ?? DECLINED;
    }),
    isPiecemeal: true,
  },
  abortUpload: change(
    "abort the upload",
    ({ path = "", uploadId = "" }) => s3.request("DELETE", path, { uploadId }),
    "Aborted the upload.",
  ),
  setTag: change("set the tag", ({ path = "", name = "", value = "" }) => setTag(path, name, value)),
  removeTag: change("remove the tag", ({ path = "", name = "" }) => setTag(path, name)),
  grant: change("grant access", grant),
  makePublic: change("make the bucket public", ({ bucket = "" }) => makePublic(bucket)),
  revoke: change("revoke access", ({ bucket = "", user = "" }) => revoke(bucket, user)),
  enforceOwnership: change("change Object Ownership", ({ bucket = "" }) => enforceOwnership(bucket)),
  setQuota: change("set the quota", setQuota, "Set the quota."),
  setObjectLock: change("set Object Lock", setObjectLock),
  setVersioning: change("change versioning", ({ bucket = "", status = "" }) => setVersioning(bucket, status)),
  addRule: change("add the rule", async (values) => (await addRule(values)) ?? DECLINED),
  removeRule: change("remove the rule", ({ bucket = "", rule = "" }) => removeRule(bucket, rule), "Removed the rule."),
  saveBucketPolicy: change(
    "save the policy",
    async ({ bucket = "", document = "" }) => s3.request("PUT", bucket, { policy: "" }, { body: checked(document) }),
    "Saved the policy.",
  ),
  removeBucketPolicy: change("remove the policy", ({ bucket = "" }) => s3.request("DELETE", bucket, { policy: "" }), "Removed the policy."),
  createSnapshot: change("take the snapshot", async (values) => `Took the snapshot ${(await changeSnapshot("create", values)).name}.`),
  deleteSnapshot: change("delete the snapshot", (values) => changeSnapshot("delete", values), "Deleted the snapshot."),
  restoreSnapshot: change("restore from the snapshot", async (values) => (await restoreFromSnapshot(values, progress)) ?? DECLINED),
  restoreDeleted: {
    ...change("restore", async (values) => (await restoreDeleted(selectionOf(values), progress)) ?? DECLINED),
    isPiecemeal: true,
  },
  addUser: change("add the user", async ({ user = "" }) =>
    newSecret(user, (await put("users", { change: "addUser", user: user.trim() })).secret),
  ),
  renewSecret: change("renew the secret", async ({ user = "" }) =>
    newSecret(user, (await put("users", { change: "renewSecret", user })).secret),
  ),
  removeUser: change("remove the user", async ({ user = "" }) => {
    const { others, buckets } = await put("users", { change: "removeUser", user });
    location.hash = "#/users";
    if (others) return html("div", {}, `Removed ${user}. The same user still has access keys as ${others}, so the policies stay.`);
    const warning = `The policies of these buckets still name ${user}, and would apply to a new user of that name: ${buckets}`;
    return buckets ? html("div", {}, `Removed ${user}. ${warning}`) : `Removed ${user}.`;
  }),
  disableUser: change(
    "disable the user",
    (values) => put("users", { change: "disableUser", ...values }),
    "The user's keys stop within 10 seconds.",
  ),
  enableUser: change("enable the user", (values) => put("users", { change: "enableUser", ...values }), "Enabled the user."),
  attachNamed: change("attach the policy", (values) => put("users", { change: "attach", ...values }), "Attached the policy."),
  detachNamed: change("detach the policy", (values) => put("users", { change: "detach", ...values }), "Detached the policy."),
  addKey: change("create the access key", async ({ call = "", policy = "", ...values }) => {
    if (values.level && policy.trim()) throw new Error("choose either ready-made permissions or a policy");
    if (!values.level && (values.bucket || values.folder))
      throw new Error("a bucket or folder needs read-only or read and write permissions");
    const limit = values.level ? readyMade(values).document : checked(policy);
    const { id = "", secret } = await put(call, { ...values, change: "add", policy: limit });
    return html("div", {}, html("input", { readonly: "", value: id, "aria-label": "New access key" }), newSecret("this key", secret));
  }),
  changeKey: change("change the access key", ({ call = "", ...values }) => put(call, values)),
  addRole: change("add the role", async ({ role = "", document = "" }) => {
    await put("roles", { change: "add", role: role.trim(), document: checked(document) });
    location.hash = `#/users?${new URLSearchParams({ role: role.trim() })}`;
  }),
  revokeRole: change("end the sessions", (values) => put("roles", { change: "revoke", ...values }), "The sessions end within 10 seconds."),
  removeRole: change("remove the role", async ({ role = "" }) => {
    await put("roles", { change: "remove", role });
    location.hash = "#/users";
    return `Removed ${role}.`;
  }),
  joinGroup: change("add the user to the group", (values) => put("users", { change: "joinGroup", ...values })),
  leaveGroup: change("remove the user from the group", (values) => put("users", { change: "leaveGroup", ...values })),
  savePolicy: change(
    "save the policy",
    async (values) => put(holders(values), { ...values, document: checked(values.document ?? "") }),
    "Saved the policy.",
  ),
  attachPolicy: change("attach the policy", async ({ present = "[]", ...values }) => {
    await put(holders(values), { ...values, ...readyMade(values) });
    const replaced = otherLevels(values).filter((name) => JSON.parse(present).includes(name));
    for (const name of replaced) await put(holders(values), { ...values, name });
    return replaced.length > 0 ? `Attached the policy in place of ${replaced.join(", ")}.` : "Attached the policy.";
  }),
  removePolicy: change("remove the policy", (values) => put(holders(values), values), "Removed the policy."),
};

/** @type {(form: HTMLFormElement, entered: Record<string, string>, reload: () => Promise<void>) => Promise<void>} */
export async function submit(form, entered, reload) {
  const action = ACTIONS[form.dataset.action ?? ""];
  if (!action || form.ariaBusy || (form.dataset.question && !confirmed(form.dataset.question))) return;
  form.ariaBusy = "true";
  try {
    const message = await action.run({ ...entered, ...JSON.parse(form.dataset.values ?? "{}") });
    if (typeof message === "string") report("ok", message);
    else if (message instanceof Element) report("warning", message);
    else update(activity(), null);
    if (action.reloads && message !== DECLINED) await reload();
  } catch (error) {
    report("critical", `${action.failure}: ${messageOf(error)}`);
    if (action.isPiecemeal || (error instanceof Rejection && error.status === 401)) await reload();
  } finally {
    form.ariaBusy = null;
  }
}

activity().addEventListener("click", (event) => event.target instanceof HTMLButtonElement && update(activity(), null));
onFiles(async (bucket, folder, files) => {
  try {
    report("neutral", "Preparing the upload…");
    await uploadFiles(bucket, folder, await files);
    update(activity(), null);
  } catch (error) {
    report("critical", `Upload failed: ${messageOf(error)}`);
  }
});
