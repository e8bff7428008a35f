// The settled trades of all venues; and the reports on fails, venues and exposure.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { asset, link, reference, short, text } from "../links.js";
import { dayChooser, empty, heading, mark, pages, section, table } from "../parts.js";
import { amount, duration, number, said, t, time } from "../words.js";

export default async function ({ page, id, parameters, signal }) {
  const [title, first] = [t(`menu.${page}`), parameters.get("first") ?? ""];
  const sections = page === "trades" ? [section("", () => pages("trades", { asset: id, first, limit: 50 }), tradeTable, { live: signal })] : [
    section(t("report.fails"), () => get("reports/fails", { first, limit: 1 }), failTable, { wide: true }),
    section(t("report.venues"), () => get("reports/venues", { first }), venueTable, { wide: true }),
    section(t("report.exposure"), () => pages("reports/exposure"), exposureTable, { wide: true }),
  ];
  return { title, body: [heading(text(id), title), dayChooser({ first }), h("div", { class: "sections" }, await Promise.all(sections))] };
}

/** Reports name a party by its name, or by its account where it has none. */
const party = (name) => link(address("member", name), /^[0-9a-f]{64}$/.test(name) ? short(name) : text(name));
const figure = (field, write = amount) => ({ head: t(`report.${field}`), cell: (line) => (line[field] === null ? "–" : write(line[field])), number: true });
const worth = () => ({ head: t("report.value"), cell: (line) => (line.value === null ? "–" : amount(line.value, line.money)), number: true });

const tradeTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("menu.trades"),
    rows,
    more,
    columns: [
      { head: t("time"), cell: (line) => [["book", "sale", "allotment"].includes(line.way) ? link(address("block", line.height), time(line.time)) : reference(line.way === "instruction" ? line.way : "transaction", line.id, time(line.time)), h("span", { class: "why" }, text(line.reference))] },
      { head: t("venue"), cell: (line) => (line.venue ? party(line.venue) : t("report.direct")) },
      { head: t("asset"), cell: (line) => asset(line.security) },
      { head: t("report.seller"), cell: (line) => party(line.seller) },
      { head: t("report.buyer"), cell: (line) => party(line.buyer) },
      figure("quantity"),
      figure("price"),
      worth(),
    ],
  }) : empty(t("report.no_trades"));

const failTable = ({ groups }) =>
  groups.length ? table({
    caption: t("report.fails"),
    rows: groups,
    columns: [
      { head: t("by_what"), cell: (line) => said("grouping", line.by) },
      { head: t("about"), cell: (line) => (line.by === "reason" ? [h("code", {}, line.group), " ", said("code", line.group)] : text(line.group)) },
      figure("count", number),
      worth(),
    ],
  }) : empty(mark("good", t("report.no_fails")));

const venueTable = ({ lines }) =>
  lines.length ? table({
    caption: t("report.venues"),
    rows: lines,
    columns: [
      { head: t("venue"), cell: (line) => party(line.venue) },
      ...["settled", "failed", "waiting", "book_trades"].map((field) => figure(field, number)),
      ...["p50_s", "p99_s", "due_p99_s"].map((field) => figure(field, (seconds) => duration(1000 * seconds))),
    ],
  }) : empty(t("report.no_venues"));

const exposureTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("report.exposure"),
    rows,
    more,
    columns: [
      { head: t("report.debtor"), cell: (line) => party(line.debtor), by: (line) => line.debtor },
      { head: t("report.creditor"), cell: (line) => party(line.creditor), by: (line) => line.creditor },
      { head: t("asset"), cell: (line) => asset(line.asset), by: (line) => line.asset },
      ...["gross", "net", "secured"].map((field) => figure(field)),
    ],
  }) : empty(t("report.no_exposure"));
