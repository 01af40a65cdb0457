// Dialogs that ask the visitor for a confirmation or a text.

import { html, spelledOut } from "./dom.js";

/** @param {string} question */
export function confirmed(question) {
  return confirm(spelledOut(question));
}

/**
 * Asks for one line of text. Returns nothing if the visitor has cancelled.
 * @type {(title: string, label: string, value: string, verb: string) => Promise<string | undefined>}
 */
export function askText(title, label, value, verb) {
  const field = /** @type {HTMLInputElement} */ (html("input", { value, required: "", autocapitalize: "none", spellcheck: "false" }));
  const cancel = html("button", { type: "button" }, "Cancel");
  const actions = html("div", { class: "actions" }, cancel, html("button", { class: "primary" }, verb));
  const form = html("form", {}, html("h2", {}, title), html("label", {}, label, field), actions);
  const dialog = /** @type {HTMLDialogElement} */ (html("dialog", { class: "card", "aria-label": title }, form));
  cancel.addEventListener("click", () => dialog.close());
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    dialog.close("submitted");
  });
  document.body.append(dialog);
  dialog.showModal();
  field.select();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue ? field.value : undefined);
    });
  });
}
