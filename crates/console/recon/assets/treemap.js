// Rectangles whose areas are proportional to sizes.

import { html, svg } from "./dom.js";
import { bytes } from "./format.js";

/** The proportions for which the rectangles are made as square as possible. */
const [WIDTH, HEIGHT] = [150, 100];
const COLORS = 6;

/** @typedef {{name: string, size: number, href?: string, color?: number}} Item */
/** @typedef {{x: number, y: number, width: number, height: number}} Box */

/** @param {Item[]} items */
const sum = (items) => items.reduce((total, item) => total + item.size, 0);

/**
 * Splits the items into two groups of about equal size, and the box along its longer side.
 * @type {(items: Item[], box: Box) => (Item & Box)[]}
 */
function place(items, box) {
  if (items.length <= 1) return items.map((item) => ({ ...item, ...box }));
  const total = sum(items);
  let count = 1;
  while (count < items.length - 1 && sum(items.slice(0, count + 1)) <= total * 0.6) count++;
  const [start, length] = /** @type {["x" | "y", "width" | "height"]} */ (box.width > box.height ? ["x", "width"] : ["y", "height"]);
  const first = (box[length] * sum(items.slice(0, count))) / total;
  return [
    ...place(items.slice(0, count), { ...box, [length]: first }),
    ...place(items.slice(count), { ...box, [start]: box[start] + first, [length]: box[length] - first }),
  ];
}

/** @param {number | undefined} color */
const colorClass = (color) => (color === undefined ? "color-rest" : `color-${color % COLORS}`);

/** @type {(text: string, length: number) => string} */
const shorten = (text, length) => ([...text].length > length ? `${[...text].slice(0, length - 1).join("")}…` : text);

/** @param {number} color */
export function swatch(color) {
  return html("span", { class: `swatch ${colorClass(color)}` });
}

/**
 * The table beside it has the same content and links for keyboards and screen readers.
 * @param {Item[]} items
 */
export function treemap(items) {
  const sorted = items.filter((item) => item.size > 0).sort((a, b) => b.size - a.size);
  const cells = place(sorted, { x: 0, y: 0, width: WIDTH, height: HEIGHT }).map(({ name, size, href, color, x, y, width, height }) => {
    const area = { x: `${(x / WIDTH) * 100}%`, y: `${y}%`, width: `${(width / WIDTH) * 100}%`, height: `${height}%` };
    const labels = width > 24 &&
      height > 17 && [svg("text", { x: 8, y: 19, class: "label" }, shorten(name, width / 3)), svg("text", { x: 8, y: 35 }, bytes(size))];
    const cell = svg(
      "svg",
      area,
      svg("title", {}, `${name}: ${bytes(size)}`),
      svg("rect", { width: "100%", height: "100%", rx: 6 }),
      labels,
    );
    return svg(href ? "a" : "g", { href, class: colorClass(color), tabindex: href && -1 }, cell);
  });
  return svg("svg", { class: "treemap", "aria-hidden": "true" }, cells);
}
