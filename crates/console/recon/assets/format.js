// Numbers, sizes and times as text.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const ROUNDED = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** @param {number} value */
export function number(value) {
  return (value >= 100 ? WHOLE : ROUNDED).format(value);
}

/** @param {number} value */
export function bytes(value) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), UNITS.length - 1);
  return `${number(value / 1024 ** unit)} ${UNITS[unit]}`;
}

/** @param {number} fraction */
export function percent(fraction) {
  return `${Math.round(fraction * 100)}%`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 120) return `${Math.max(Math.floor(seconds), 0)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
}

/** @type {(count: number, noun: string) => string} */
export function counted(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Some languages put direction marks into a date, which the pages would spell out.
 * @param {string} text
 */
const withoutMarks = (text) => text.replace(/\p{Cf}/gu, "");

/** @param {string | number | null | undefined} time */
export function date(time) {
  return time ? withoutMarks(new Date(time).toLocaleString()) : "";
}

/** @param {number} timeMs */
export function clock(timeMs) {
  return withoutMarks(new Date(timeMs).toLocaleTimeString());
}

/**
 * `UNDER_REPLICATED` becomes `Under replicated`.
 * @param {string} name
 */
export function label(name) {
  return name.charAt(0) + name.slice(1).toLowerCase().replaceAll("_", " ");
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
