// Helpers that create and update elements. Invariant: text from the cluster is never interpreted as markup.

const SVG = "http://www.w3.org/2000/svg";

function fill(element, properties, children) {
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (value === undefined || value === null || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "value" || name === "checked" || name === "disabled") element[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

/** @type {<T extends keyof HTMLElementTagNameMap>(tag: T, properties?, ...children) => HTMLElementTagNameMap[T]} */
export function h(tag, properties, ...children) {
  return fill(document.createElement(tag), properties, children);
}

/** @type {<T extends keyof SVGElementTagNameMap>(tag: T, properties?, ...children) => SVGElementTagNameMap[T]} */
export function svg(tag, properties, ...children) {
  return fill(document.createElementNS(SVG, tag), properties, children);
}

/** @type {{ <Id extends keyof Controls>(id: Id): Controls[Id], (id: string): HTMLElement }} */
export const byId = (id) => document.getElementById(id);

// Skips unchanged text, because any write disturbs screen readers and the user's selection.
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Keeps the user's selection, and an open tooltip or drop-down list, while nothing changes.
export function replaceIfChanged(parent, children) {
  if (
    children.length !== parent.children.length ||
    children.some((child, at) => !child.isEqualNode(parent.children[at]))
  )
    parent.replaceChildren(...children);
}

export const options = (values, text = (value) => value) => values.map((value) => h("option", { value }, text(value)));
export const field = (text, ...controls) => h("label", { class: "field" }, text, ...controls);
export const button = (text, onclick, properties) => h("button", { type: "button", onclick, ...properties }, text);
export const alertOf = (text) => h("p", { class: "error", role: "alert" }, text);

// Labels each cell of a row with its column heading, for `stackingTable`.
export function labelled(headings, row) {
  for (const [column, cell] of [...row.cells].entries()) cell.dataset.label = headings[column].text;
  return row;
}

// In a narrow window each row becomes a block of labelled lines (style.css), so that no column is off screen.
export function stackingTable(headings, rows) {
  const made = table(
    headings,
    rows.map((row) => labelled(headings, row)),
  );
  made.className = "stacks";
  return made;
}

export function table(headings, rows) {
  return h(
    "table",
    {},
    h(
      "thead",
      {},
      h(
        "tr",
        {},
        headings.map((one) => h("th", { scope: "col", class: one.number && "number" }, one.text)),
      ),
    ),
    h("tbody", {}, rows),
  );
}
