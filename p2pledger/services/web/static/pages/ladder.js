// The cash ladder on the desk of a party: for each money what comes, what goes and what is left, day by day.

import { h } from "../dom.js";
import { asset, reference } from "../links.js";
import { empty, mark, table } from "../parts.js";
import { columns } from "../plots.js";
import { amount, number, said, t } from "../words.js";

const some = (value) => Number(value ?? 0) !== 0 && amount(value);

export const ladders = ({ lines, left_out, left_out_bonds }) => [
  lines.length ? lines.map(ladder) : empty(t("ladder.none")),
  left_out.length + left_out_bonds.length > 0 && h("p", { class: "notice" }, t("ladder.left_out"), left_out.map((id) => reference("contract", id)), left_out_bonds.map((name) => asset(name))),
  h("p", { class: "why" }, t("ladder.note")),
];

function ladder(line) {
  const rows = [{ day: t("now"), balance: line.opening, parts: [] }, ...line.days];
  return h("div", { class: "ladder" },
    line.is_under_order && h("p", { class: "notice" }, asset(line.asset), " ", t("ladder.under_order")),
    h("h3", {}, asset(line.asset)),
    line.days.length > 0 && columns(t("ladder.plot"), rows.map((row) => ({ value: Number(row.balance), name: row.day, label: `${row.day}: ${number(row.balance)}` }))),
    table({
      caption: `${t("ladder")}, ${line.asset}`, // It names the download, whose rows do not.
      saves: true,
      rows,
      columns: [
        { head: t("day"), cell: (row) => row.day },
        { head: t("about"), cell: (row) => row.parts.map((each) => h("div", { class: !each.is_counted && "why" }, said("ladder", each.source), row.parts.length > 1 && [" ", amount(each.amount)])) },
        { head: t("ladder.in"), cell: (row) => some(row.incoming), number: true },
        { head: t("ladder.out"), cell: (row) => some(row.outgoing), number: true },
        { head: t("balance"), cell: (row) => (row.balance.startsWith("-") ? mark("bad", number(row.balance)) : h("strong", {}, amount(row.balance))), number: true },
        { head: t("ladder.unmatched"), cell: (row) => some(row.unmatched), number: true },
      ],
    }));
}
