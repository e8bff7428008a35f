// The over-the-counter board: postings to everybody, and the table of a party's negotiations on its desk.

import { address } from "../address.js";
import { h } from "../dom.js";
import { account, accounts, asset, link, short, text } from "../links.js";
import { empty, heading, mark, pages, section, table } from "../parts.js";
import { amount, said, t, time } from "../words.js";

export default async function ({ id: security, signal }) {
  const postings = await section("", () => pages("views/board", { security }), boardTable, { wide: true, live: signal });
  return {
    title: t("menu.board"),
    body: [
      heading(text(security), t("board.title"), security && link(address("board"), t("board.all"))),
      h("p", { class: "why" }, t("board.note")),
      h("div", { class: "sections" }, postings),
    ],
  };
}

const postingTable = (caption, none, { hasAddressees = false } = {}) => ({ rows, more = null }) =>
  rows.length || more ? table({
    caption: t(caption),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("board.security"), cell: (line) => (hasAddressees ? asset(line.security) : link(address("board", line.security), line.security)), by: (line) => line.security },
      { head: t("kind"), cell: (line) => [mark(line.lot ? "good" : "plain", said("posting", line.kind)), h("span", { class: "why" }, short(line.posting))], by: (line) => line.kind },
      { head: t("board.by"), cell: (line) => account(line, "by"), by: (line) => line.by_name ?? "" },
      hasAddressees && { head: t("board.to"), cell: (line) => (line.addressees.length ? accounts(line, "addressees") : t("board.everybody")) },
      { head: t("board.side"), cell: (line) => said("board", line.side), by: (line) => line.side },
      { head: t("board.quantity"), cell: (line) => amount(line.quantity), by: (line) => line.quantity, number: true },
      { head: t("board.price"), cell: (line) => amount(line.price || "–", line.money), by: (line) => line.price || "0", number: true },
      { head: t("board.expires"), cell: (line) => time(line.expires_at), by: (line) => line.expires_at },
    ].filter(Boolean),
  }) : empty(t(none));

const boardTable = postingTable("board.title", "board.none");
export const negotiationTable = postingTable("board.negotiations", "board.no_negotiations", { hasAddressees: true });
