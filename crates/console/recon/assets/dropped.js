// The files that a visitor drops on a folder's page, or chooses there.

import { html } from "./dom.js";

/**
 * Two buttons that open the browser's dialogs. A page with them accepts dropped files too.
 * @type {(bucket: string, folder: string) => Element}
 */
export function pickers(bucket, folder) {
  /** @type {(text: string, style: string, attributes: Record<string, string>) => Element} */
  const picker = (text, style, attributes) =>
    html("label", { class: style }, text, html("input", { type: "file", multiple: "", ...attributes }));
  return html(
    "div",
    { class: "pickers", "data-place": JSON.stringify([bucket, folder]) },
    picker("Upload files", "picker primary", {}),
    picker("Upload folder", "picker", { webkitdirectory: "" }),
  );
}

/** @type {(entry: FileSystemEntry, parent: string, found: Picked[]) => Promise<void>} */
async function walk(entry, parent, found) {
  const path = parent + entry.name;
  if (entry.isFile) {
    found.push({ path, file: await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject)) });
    return;
  }
  const [reader, before] = [/** @type {FileSystemDirectoryEntry} */ (entry).createReader(), found.length];
  // A reader returns the entries of a directory in batches, and ends with an empty batch.
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (batch.length === 0) break;
    for (const child of batch) await walk(child, `${path}/`, found);
  }
  if (found.length === before) found.push({ path: `${path}/`, file: new Blob() });
}

/** @param {DataTransfer} transfer */
async function droppedFiles(transfer) {
  // The items are read at once, because the browser discards them after the first await.
  const items = [...transfer.items].map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {Picked[]} */
  const found = [];
  for (const { entry, file } of items) {
    if (entry) await walk(entry, "", found);
    else if (file) found.push({ path: file.name, file });
  }
  return found;
}

/** @param {(bucket: string, folder: string, files: Promise<Picked[]>) => void} receive */
export function onFiles(receive) {
  /** @type {() => [string, string] | null} */
  const place = () => JSON.parse(document.querySelector("main[aria-busy=false] [data-place]")?.getAttribute("data-place") ?? "null");
  document.addEventListener("change", ({ target }) => {
    const here = place();
    if (!(here && target instanceof HTMLInputElement && target.files)) return;
    // Chromium turns a backslash in the path into a slash, but keeps it in the name.
    const files = [...target.files].map((file) => ({ path: file.webkitRelativePath.slice(0, -file.name.length) + file.name, file }));
    target.value = "";
    receive(...here, Promise.resolve(files));
  });
  for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
    document.addEventListener(type, (event) => {
      const [here, transfer] = [place(), event.dataTransfer];
      if (!transfer?.types.includes("Files")) return;
      // By default, the browser would leave the page to show the file.
      event.preventDefault();
      transfer.dropEffect = here ? "copy" : "none";
      document.body.classList.toggle("dropping", here !== null && type === "dragover");
      if (here && type === "drop") receive(...here, droppedFiles(transfer));
    });
  }
}
