// Updates a part of the page in place. Nodes that remain keep their focus, selection, scroll position and typed input.

/**
 * Changes the content of `target` into `html`, except for the regions inside it, which have their own updates.
 * @param {Element} target
 * @param {string} html Rendered and escaped by the server.
 */
export function patch(target, html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  patchChildren(target, template.content);
}

/**
 * @param {Element} parent
 * @param {Node} model
 */
function patchChildren(parent, model) {
  const unused = Map.groupBy(parent.childNodes, key);
  const children = [...model.childNodes].map((modelChild) => {
    const child = unused.get(key(modelChild))?.shift();
    if (child instanceof Text && modelChild instanceof Text) patchText(child, modelChild.data);
    if (child instanceof Element && modelChild instanceof Element) patchElement(child, modelChild);
    return child ?? modelChild;
  });
  for (const child of [...unused.values()].flat()) child.remove();

  // A node that moves loses focus and selection, so the others move around it.
  const pinned =
    children.find((child) => child.contains(document.activeElement)) ??
    children.find((child) => child.contains(getSelection()?.anchorNode ?? null));
  let next = parent.firstChild;
  for (const child of children) {
    if (child === next || child === pinned) next = child.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/**
 * Identifies a node among its siblings. Nodes with the same key are matched in their order.
 * @param {Node} node
 * @returns {string}
 */
function key(node) {
  if (!(node instanceof HTMLElement)) return node.nodeName;
  if (node instanceof HTMLTableRowElement) {
    // Badges may follow the name. Rows may share a name, and a focused button must not become that of another row.
    const action = node.querySelector(".buttons a")?.getAttribute("href");
    return `TR ${node.cells[0]?.firstChild?.textContent} ${action}`;
  }
  const name = node.dataset.region ?? node.dataset.key ?? node.getAttribute("id") ?? node.ariaLabel;
  return `${node.nodeName} ${name ?? node.classList[0]}`;
}

/**
 * Browsers ignore the attributes `value` and `checked` once the user has changed a field, but not `open`.
 * @param {Element} element
 * @param {Element} model
 */
function patchElement(element, model) {
  if (element.hasAttribute("data-region") || element.isEqualNode(model)) return;
  model.toggleAttribute("open", element.hasAttribute("open"));
  for (const name of element.getAttributeNames()) {
    if (!model.hasAttribute(name)) element.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) {
    if (element.getAttribute(name) !== value) element.setAttribute(name, value);
  }
  patchChildren(element, model);
}

/**
 * A value that changes while it is selected stays selected.
 * @param {Text} node
 * @param {string} text
 */
function patchText(node, text) {
  if (node.data === text) return;
  const selection = getSelection();
  const range = selection?.isCollapsed === false ? selection.getRangeAt(0) : null;
  const endsSelection = range?.endContainer === node && range.endOffset > 0;
  node.data = text;
  if (endsSelection) range.setEnd(node, text.length);
}
