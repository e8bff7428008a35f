// How things of the ledger are named on pages: always by a link to the page about them.

import { address } from "./address.js";
import { h } from "./dom.js";

export const link = (target, ...children) => h("a", { href: target }, ...children);

/** What somebody wrote. Isolated, so that marks of its direction of writing cannot turn the words around it. */
export const text = (written) => (written ? h("bdi", {}, written) : null);

/** An identifier by its first digits; pointed at, it is told whole. */
export const short = (hex) => h("code", { title: hex }, hex.slice(0, 12));

/** A party or an account, from the fields of a response: `account(line, "giver")`. A party's other accounts show their owner. */
export function account(record, field = "account") {
  const [id, name, owner] = [record[field], record[`${field}_name`], record[`${field}_owner`]];
  if (!id) return "–";
  return link(address("member", /^\.*$/.test(name ?? "") ? id : name), name ? text(name) : owner ? [text(owner), " ", h("code", { title: id }, id.slice(0, 6))] : short(id));
}

export const asset = (name) => (name ? link(address("instrument", name), name) : "–");

export const instruction = (id, reference) => link(address("instruction", id), reference ? text(reference) : short(id));

export const block = (height, label = null) => link(address("block", height), label ?? Number(height).toLocaleString("en"));

/** Kind of object -> its page. */
const PAGES = {
  contract: "contract", controller: "member", instruction: "instruction", instrument: "instrument", market: "clearing", order: "order",
  proposal: "proposal", repo: "repo", "repo margin": "repo", transaction: "transaction", validator: "network",
};

/** A link to an object, or its label alone if it has no page. */
export function reference(what, id, label = null) {
  if (!id) return label ?? "";
  return PAGES[what] ? link(address(PAGES[what], id), label ?? short(id)) : (label ?? short(id));
}

/** The object in a line's field `reference`. The server names it if it is a market or a party. */
export function referenced(what, { reference: id, reference_name: name }, label = null) {
  if (name && what !== "controller") return reference("market", name, label ?? text(name));
  return reference(what, id, label ?? text(name));
}
