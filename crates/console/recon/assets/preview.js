// Shows the content of an object or file. The console chooses how, and nothing that it shows can run a script in its origin.

import { html } from "./dom.js";
import { bytes } from "./format.js";
import { downloadUrl } from "./s3.js";
import { empty } from "./widgets.js";

const TEXT_BYTES = 64 * 1024;
const IMAGE_BYTES_MAX = 16 * 2 ** 20;
/** The media types that say nothing, as many clients store them. The file extension then decides the kind. */
const UNTYPED = /^$|\/octet-stream$/;
/**
 * Each kind with its media types and its file extensions. SVG can hold scripts, so it is text.
 * @type {[string, RegExp, RegExp][]}
 */
const KINDS = [
  ["text", /^text\/|[/+](x-)?(json|ndjson|xml|yaml|javascript|toml|sh)$/, /\.(txt|log|csv|tsv|md|jsonl?|xml|ya?ml|toml|svg|html?)$/i],
  ["image", /^image\/(png|jpeg|gif|webp|avif)$/, /\.(png|jpe?g|gif|webp|avif)$/i],
  ["pdf", /^application\/pdf$/, /\.pdf$/i],
  ["video", /^video\/(mp4|webm|ogg|quicktime)$/, /\.(mp4|m4v|webm|ogv|mov)$/i],
  ["audio", /^audio\/(mpeg|mp4|ogg|webm|flac|(x-)?wav)$/, /\.(mp3|m4a|ogg|opus|flac|wav)$/i],
];

/**
 * @typedef {object} Source
 * @property {string} name
 * @property {number} size
 * @property {string} type
 * @property {string} encoding
 * @property {(range: string) => Promise<Blob>} read Returns the stored bytes.
 * @property {() => Promise<string>} ticket
 */

/**
 * The beginning of what gzip data contains. The data may be cut off.
 * @type {(data: Blob, isWhole: boolean) => Promise<Blob>}
 */
async function unzipped(data, isWhole) {
  const reader = data.stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const chunks = [];
  try {
    for (let size = 0; size <= TEXT_BYTES; ) {
      const { value } = await reader.read();
      if (!value) break;
      chunks.push(value);
      size += value.length;
    }
  } catch {
    if (isWhole || chunks.length === 0) throw new Error("its Content-Encoding is gzip, but its data is not");
  }
  return new Blob(chunks);
}

/** @param {string} type */
function decoderOf(type) {
  try {
    return new TextDecoder(type.match(/;\s*charset="?([^\s";]+)/i)?.[1]);
  } catch {
    return new TextDecoder();
  }
}

/** @type {(source: Source) => Promise<Content>} */
async function text({ size, type, encoding, read }) {
  const stored = await read(`bytes=0-${TEXT_BYTES - 1}`);
  const data = encoding === "gzip" ? await unzipped(stored, size <= TEXT_BYTES) : stored;
  const isCut = size > TEXT_BYTES || data.size > TEXT_BYTES;
  const content = decoderOf(type).decode(await data.slice(0, TEXT_BYTES).arrayBuffer(), { stream: isCut });
  return [
    html("pre", { class: "preview", tabindex: 0, role: "group", "aria-label": "Text of the object" }, content),
    isCut && html("p", { class: "muted legend" }, `These are the first ${bytes(Math.min(data.size, TEXT_BYTES))}.`),
  ];
}

/** @type {(source: Source) => Promise<Content>} */
export async function preview(source) {
  const { name, size, encoding } = source;
  const type = source.type.replace(/\s*;.*/s, "").toLowerCase();
  const [kind] = KINDS.find(([, types, extensions]) => (UNTYPED.test(type) ? extensions.test(name) : types.test(type))) ?? [];
  if (size === 0) return empty("The object is empty.");
  if (!["", "identity", "gzip"].includes(encoding)) return empty(`There is no preview for the encoding ${encoding}.`);
  if (kind === "text") return text(source);
  if (!kind || (kind === "image" && size > IMAGE_BYTES_MAX))
    return empty("There is a preview only for text, PDF, video, audio, and images of up to 16 MiB.");
  const src = downloadUrl(await source.ticket());
  if (kind === "pdf") return html("iframe", { class: "preview", src: `${src}?as=pdf`, title: "Preview of the document" });
  const element =
    kind === "image"
      ? html("img", { class: "preview", src, alt: "Preview of the object" })
      : html(kind, { class: "preview", src, controls: "", preload: "metadata", "aria-label": "Preview of the object" });
  element.addEventListener("error", () => element.replaceWith(empty(`This browser failed to decode the ${kind}.`)));
  return element;
}
