// How things of the ledger are named on pages: always by a link to the page about them.

import { address } from "./address.js";
import { h } from "./dom.js";

export const link = (target, ...children) => h("a", { href: target }, ...children);

/** What somebody wrote. Isolated, so that marks of its direction of writing cannot turn the words around it. */
export const text = (written) => (written ? h("bdi", {}, written) : null);

/** An identifier by its first digits; pointed at, it is told whole. */
export const short = (hex) => h("code", { title: hex }, hex.slice(0, 12));

/** A party or an account. Records name it in a field, and call it in another: `account(line, "giver")`. */
export function account(record, field = "account") {
  const [id, name] = [record[field], record[`${field}_name`]];
  return id ? link(address("member", /^\.*$/.test(name ?? "") ? id : name), name ? text(name) : short(id)) : "–";
}

export const asset = (name) => (name ? link(address("instrument", name), name) : "–");

export const instruction = (id, reference) => link(address("instruction", id), reference ? text(reference) : short(id));

export const block = (height, label = null) => link(address("block", height), label ?? Number(height).toLocaleString("en"));

const PAGES = { controller: "member", instruction: "instruction", order: "order", contract: "contract", transaction: "transaction" };

/** What a reference in a record is about, where there is a page for it. */
export function reference(what, id, label = null) {
  if (!id) return label ?? "";
  return PAGES[what] ? link(address(PAGES[what], id), label ?? short(id)) : (label ?? short(id));
}
