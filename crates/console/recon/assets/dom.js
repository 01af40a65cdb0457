// Builds and updates elements. A string always becomes a text node, never markup.

/** @typedef {Record<string, string | number | false | undefined>} Attributes */

/** Characters without a shape, or that change the order of others. Joiners are a normal part of emoji and of some scripts. */
const INVISIBLE = /(?![\n\t]|(?<=\P{ASCII})[\u{e0020}-\u{e007f}\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** @param {string} character */
const codeOf = (character) => `⟨U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}⟩`;

/**
 * Shows each invisible character as its code, so that no name can pass for another.
 * @param {string} text
 */
export function spelledOut(text) {
  return text.replace(INVISIBLE, codeOf);
}

/**
 * In a list of names, line breaks and tabs would be invisible too.
 * @param {string} name
 */
export function oneLine(name) {
  return name.replace(/[\n\t]/g, codeOf);
}

/**
 * @param {Element} element
 * @param {Attributes} attributes
 * @param {Content} content
 */
function fill(element, attributes, content) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) element.setAttribute(name, String(value));
  }
  append(element, content);
  return element;
}

/** @type {(parent: Element, content: Content) => void} */
function append(parent, content) {
  if (Array.isArray(content)) for (const part of content) append(parent, part);
  else if (typeof content === "string" && content && !parent.matches("pre, textarea")) parent.append(spelledOut(content));
  else if (content) parent.append(content);
}

/** @type {(tag: string, attributes: Attributes, ...content: Content[]) => Element} */
export function html(tag, attributes, ...content) {
  return fill(document.createElement(tag), attributes, content);
}

/** @type {(tag: string, attributes: Attributes, ...content: Content[]) => Element} */
export function svg(tag, attributes, ...content) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);
}

/**
 * Gives `parent` this content. Nodes that are already right stay, and with them focus, selection and scroll positions.
 * @type {(parent: Element, content: Content) => void}
 */
export function update(parent, content) {
  patchChildren(parent, html("div", {}, content));
}

/** @type {(shown: Element, wanted: Element) => void} */
function patchChildren(shown, wanted) {
  const [old, fresh] = [[...shown.childNodes], [...wanted.childNodes]];
  for (const extra of old.slice(fresh.length)) extra.remove();
  fresh.forEach((node, index) => {
    const present = old[index];
    if (!present) shown.append(node);
    else if (present instanceof Element && node instanceof Element && present.tagName === node.tagName) patch(present, node);
    else if (!present.isEqualNode(node)) present.replaceWith(node);
  });
}

/** @type {(shown: Element, wanted: Element) => void} */
function patch(shown, wanted) {
  for (const name of shown.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  patchChildren(shown, wanted);
}
