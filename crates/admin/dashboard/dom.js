// Builds elements. Strings only ever become text nodes and attribute values, never markup.

const TOAST_MS = 6000;

/** `h("td.number", { title: "rows" }, 5)`. Children may be nested arrays; null, undefined and false are left out. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag || "div");
  element.classList.add(...classes);
  const { style = {}, ...attributes } = children[0]?.constructor === Object ? children.shift() : {};
  Object.assign(element.style, style);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (isPresent(value)) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

function isPresent(value) {
  return value !== null && value !== undefined && value !== false;
}

/** Replaces the children of `parent`, unless they look the same or the user is selecting text in them. */
export function show(parent, ...children) {
  const fresh = h("", children);
  const selection = getSelection();
  const isSelecting = !selection.isCollapsed && parent.contains(selection.anchorNode);
  if (isSelecting || fresh.innerHTML === parent.innerHTML) return;
  const scrolled = [...parent.querySelectorAll(".scroll")].map((box) => box.scrollLeft);
  parent.replaceChildren(...fresh.childNodes);
  parent.querySelectorAll(".scroll").forEach((box, at) => (box.scrollLeft = scrolled[at] ?? 0));
}

/** `tone` is good, warn, bad or plain. */
export function badge(text, tone = "plain") {
  return h(`span.badge.${tone}`, text);
}

export function bar(share, tone = "accent") {
  return h("span.bar", h(`i.${tone}`, { style: { width: `${(100 * Math.min(share || 0, 1)).toFixed(1)}%` } }));
}

export function card(title, ...children) {
  return h("section.card", title && h("h2", title), children);
}

export function heading(title, description, ...controls) {
  return h(".heading", h("", h("h1", title), h("p", description)), h(".controls", controls));
}

export function empty(text) {
  return h("p.empty", text);
}

export function figure(label, value, note) {
  return h(".figure", h("span", label), h("strong", value), note && h("small", note));
}

/** Each column is `{ title, cell(row), kind }`; `kind` holds classes, such as "number" or "number.minor". */
export function table(columns, rows, rowKind = () => "") {
  const tagged = (tag, kind) => (kind ? `${tag}.${kind}` : tag);
  const head = columns.map((column) => h(tagged("th", column.kind), column.title));
  const cells = (row) => columns.map((column) => h(tagged("td", column.kind), column.cell(row)));
  const body = rows.map((row) => h(tagged("tr", rowKind(row)), cells(row)));
  return h(".scroll", h("table", h("thead", h("tr", head)), h("tbody", body)));
}

export function search(placeholder, onInput) {
  const oninput = (event) => onInput(event.target.value.trim());
  return h("input", { type: "search", placeholder, "aria-label": placeholder, oninput });
}

/** `options` maps each value to its label. */
export function choice(label, options, onChange) {
  const all = Object.entries(options).map(([value, text]) => h("option", { value }, text));
  return h("select", { "aria-label": label, onchange: (event) => onChange(event.target.value) }, all);
}

export function toast(text, tone) {
  const element = h(`.toast.${tone}`, text);
  document.getElementById("toasts").append(element);
  setTimeout(() => element.remove(), TOAST_MS);
}
