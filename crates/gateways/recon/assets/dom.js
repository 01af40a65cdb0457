// Builds and updates elements. A string always becomes a text node, never markup.

/** @typedef {Record<string, string | number | false | undefined>} Attributes */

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
