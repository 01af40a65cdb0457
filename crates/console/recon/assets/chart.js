// A line chart of one series.

import { html, svg } from "./dom.js";
import { clock } from "./format.js";

const [WIDTH, HEIGHT] = [1000, 100];

/**
 * The least of 1, 2, 5, 10, 20, … times a power of `base` that is at least `value`.
 * @type {(value: number, base: number) => number}
 */
function ceiling(value, base) {
  const unit = base ** Math.floor(Math.log(Math.max(value, 1)) / Math.log(base));
  return unit * ([1, 2, 5, 10, 20, 50, 100, 200, 500].find((step) => step * unit >= value) ?? base);
}

/**
 * @param {{title: string, series: Series, format: (value: number) => string, base: number}} kind
 * @param {Traffic} traffic
 * @param {number} spanMs The axis is shorter while the history is.
 */
export function chart({ title, series, format, base }, { timeMs, points }, spanMs) {
  const peak = Math.max(0, ...points.map((point) => point[series] ?? 0));
  const top = ceiling(peak, base);
  const startMs = Math.max(timeMs - spanMs, Math.min(points[0]?.timeMs ?? timeMs, timeMs - 60_000));
  const x = (/** @type {number} */ time) => Math.round(((time - startMs) / (timeMs - startMs)) * WIDTH);

  /** @type {{x: number, y: string}[][]} */
  const runs = [[]];
  for (const point of points) {
    const value = point[series];
    if (value === null) runs.push([]);
    else runs.at(-1)?.push({ x: x(point.timeMs), y: (HEIGHT * (1 - value / top)).toFixed(1) });
  }
  let [line, area] = ["", ""];
  for (const run of runs.filter((run) => run.length > 0)) {
    const path = run.map(({ x, y }) => `${x},${y}`).join(" ");
    line += `M${path}h0`;
    area += `M${path}V${HEIGHT}H${run[0]?.x}Z`;
  }
  const tooltips = points.map((point, index) => {
    const [value, left] = [point[series], x(points[index - 1]?.timeMs ?? startMs)];
    const text = `${clock(point.timeMs)}: ${value === null ? "no data" : format(value)}`;
    return svg("rect", { x: left, width: Math.max(x(point.timeMs) - left, 0), height: HEIGHT }, svg("title", {}, text));
  });

  const latest = points.at(-1)?.[series] ?? null;
  const plot = svg(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}: at most ${format(peak)}` },
    svg("path", { class: "grid", d: `M0,0H${WIDTH}M0,${HEIGHT / 2}H${WIDTH}M0,${HEIGHT}H${WIDTH}` }),
    svg("path", { class: "area", d: area }),
    svg("path", { class: "curve", d: line }),
    tooltips,
  );
  const absent = points.length === 0 ? "Sampling…" : "No data";
  return html(
    "div",
    { class: `chart ${series}` },
    html("h3", {}, title),
    html("div", { class: "axis" }, html("strong", {}, latest === null ? absent : format(latest)), html("span", {}, format(top))),
    plot,
    html("div", { class: "axis" }, html("span", {}, clock(startMs)), html("span", {}, "now")),
  );
}
