// The checkboxes of a table, and the buttons that need a selection.

import { html } from "./dom.js";
import { number } from "./format.js";

/** @type {(selector: string) => HTMLInputElement[]} */
const boxes = (selector) => [.../** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll(`main input${selector}`))];

/**
 * @template Row
 * @param {(row: Row) => string} nameOf
 * @returns {Column<Row>}
 */
export function selectionColumn(nameOf) {
  return {
    title: "Select",
    header: html("input", { type: "checkbox", "data-select": "page", "aria-label": "Select all" }),
    // The name is stored as JSON, which preserves its line breaks.
    cell: (row) =>
      html("input", { type: "checkbox", "data-select": "row", value: JSON.stringify(nameOf(row)), "aria-label": `Select ${nameOf(row)}` }),
  };
}

/** @type {(hasPages: boolean, ...forms: (Element | false)[]) => Element} */
export function selectionBar(hasPages, ...forms) {
  const pages = hasPages && html("label", {}, html("input", { type: "checkbox", "data-select": "pages" }), "Select all pages");
  const count = html("span", { class: "muted", role: "status" }, "None selected");
  return html("div", { class: "selection" }, html("fieldset", { disabled: "", "aria-label": "Selection" }, forms), pages, count);
}

export function selectedNames() {
  return boxes("[data-select=row]:checked").map((box) => String(JSON.parse(box.value)));
}

export function isEverythingSelected() {
  return boxes("[data-select=pages]:checked").length > 0;
}

document.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement && target.dataset.select)) return;
  const rows = boxes("[data-select=row]");
  if (target.dataset.select !== "row") for (const box of rows) box.checked = target.checked;
  const count = rows.filter((box) => box.checked).length;
  for (const box of boxes("[data-select=page]"))
    [box.checked, box.indeterminate] = [count === rows.length, count > 0 && count < rows.length];
  for (const box of boxes("[data-select=pages]")) box.checked &&= count === rows.length;
  document.querySelector(".selection fieldset")?.toggleAttribute("disabled", count === 0);
  const text = isEverythingSelected() ? "All pages" : count > 0 ? number(count) : "None";
  document.querySelector(".selection span")?.replaceChildren(`${text} selected`);
});
