// The one way in which this explorer makes elements. Children are nodes or texts, and texts stay texts: nothing that
// anybody wrote on the ledger is ever read as markup.

const SVG = "http://www.w3.org/2000/svg";

/**
 * h("a", { href: "?blocks" }, "Blocks")
 *
 * Attributes that are null or false are left out; functions listen ({ onclick: ... }). Children may be nested arrays;
 * null, undefined and false among them are left out.
 */
export function h(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

export function svg(name, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG, name), attributes, children);
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...nodesOf(children));
  return element;
}

const nodesOf = (children) => children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);

/** Puts these in the place of what an element has. */
export function show(element, ...children) {
  element.replaceChildren(...nodesOf(children));
  return element;
}

/** The same for what changes by itself: nothing is touched where all is as it was, and the keyboard and open details keep their place. */
export function renew(element, ...children) {
  const fresh = show(element.cloneNode(), children);
  const details = element.querySelectorAll("details");
  fresh.querySelectorAll("details").forEach((each, place) => { each.open = details[place]?.open ?? each.open; });
  if (fresh.isEqualNode(element)) return;
  const stops = () => [...element.querySelectorAll("a, button")];
  const place = stops().indexOf(document.activeElement);
  element.replaceChildren(...fresh.childNodes);
  if (place >= 0) (stops()[place] ?? stops().at(-1))?.focus({ preventScroll: true });
}
