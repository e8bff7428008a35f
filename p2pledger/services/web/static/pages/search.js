// What fits a search; and where nothing does, what is near.

import { address, go } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { link, text } from "../links.js";
import { block, empty, heading, sortedBy } from "../parts.js";
import { said, t } from "../words.js";

/** Kind of what was found -> the page about it. */
const PAGES = { party: "member", account: "member", instrument: "instrument", instruction: "instruction", transaction: "transaction", block: "block", order: "order", contract: "contract", record: "record", repo: "repo", program: "program", market: "clearing", book: "book", trading_order: "trading_order",
  action: "instrument", campaign: "offering", crossing: "links", offering: "offering", posting: "board", proposal: "proposal", sale: "sale", vote: "vote" };

/** A retired instruction whose identifier was used again is shown at its last height. */
const addressOf = ({ kind, id, at }) => address(PAGES[kind], kind === "posting" ? "" : id, at ? { at } : {});

export default async function ({ id, signal }) {
  const { lines, suggestions = [], has_more: hasMore, has_unsearched_orders: isCut } = await get("search", { text: id });
  const list = (found) => h("ul", { class: "plain found" }, found.map((each) =>
    h("li", {}, link(addressOf(each), text(each.title)), " ", h("small", {}, said("found", each.kind), each.detail && [" · ", text(each.detail.replace(/^; /, ""))]))));
  if (lines.length === 1 && !isCut && !signal.aborted) go(addressOf(lines[0]), { replace: true });
  return {
    title: t("search.title", { text: id }),
    body: [
      heading(t("search"), text(id)),
      hasMore && h("p", { class: "notice" }, t("search.more")),
      isCut && h("p", { class: "notice" }, t("search.orders_cut")),
      block("", lines.length ? list(sortedBy(lines, (each) => each.title)) : [
        empty(t("search.none")),
        suggestions.length ? [h("h2", {}, t("search.near")), list(suggestions)] : h("p", { class: "prose" }, t("search.help")),
      ]),
    ],
  };
}
