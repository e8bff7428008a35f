// Addresses of pages. The first name in the query is the page, its value what the page is about:
//
//     ./?instrument=CND100000017@CSDC&at=120&lang=zh
//
// They are relative, so they work behind any path. The height or time that is read, and the language, go along from page
// to page, so every address can be sent to a colleague who then sees the same.

const KEPT = ["at", "lang"];

const current = () => new URLSearchParams(location.search);

/** What the address names: `{page, id, parameters}`. */
export function place() {
  const parameters = current();
  const page = [...parameters.keys()].find((name) => !KEPT.includes(name)) ?? "overview";
  return { page, id: parameters.get(page) ?? "", parameters };
}

/** The height or time at which the ledger is read; empty: as it is now. */
export const at = () => current().get("at") ?? "";

/** The address of a page. `changes` set parameters, or take them away with null. */
export function address(page, id = "", changes = {}) {
  const parameters = new URLSearchParams();
  if (page !== "overview") parameters.set(page, id);
  for (const name of KEPT) if (current().has(name)) parameters.set(name, current().get(name));
  return query(parameters, changes);
}

/** This page with other parameters. */
export const here = (changes) => query(current(), changes);

function query(parameters, changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === "") parameters.delete(name);
    else parameters.set(name, value);
  }
  // These may stand in a query as they are, and people read addresses.
  const text = parameters.toString().replaceAll("%40", "@").replaceAll("%3A", ":").replace(/=(?=&|$)/g, "");
  return text ? `?${text}` : "./";
}

/** Shows this page anew. */
export function reload() {
  dispatchEvent(new Event("navigate"));
}

/** Goes to an address without loading the shell again. With `replace`, "back" does not return to this page. */
export function go(target, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", target);
  reload();
}
