// Instructions, and first of all those that do not get on by themselves: the exceptions queue.

import { h } from "../dom.js";
import { account, instruction, text } from "../links.js";
import { retiredNote } from "../retired.js";
import { empty, heading, mark, pages, section, sortedBy, table } from "../parts.js";
import { lookUp } from "../signing/description.js";
import { instructionState } from "../states.js";
import { language, said, t, time } from "../words.js";

/** Names a party's own instructions by its own references, and others that have no common one by their senders', on this page and the following ones. */
export async function withOwnReferences({ rows, more, ...page }, party) {
  const terms = await lookUp("instructions", rows.filter(({ line }) => !line.reference || party.accounts.includes(line.by) || line.by_owner === party.name).map(({ line }) => line.id));
  const named = rows.map((row) => ({ ...row, line: { ...row.line, reference: terms.get(row.line.id)?.own_reference || row.line.reference } }));
  return { ...page, rows: named, more: more && (async () => withOwnReferences(await more(), party)) };
}

/** Shows a page of instructions, here and on the desk of a party; `none` stands where there are none. */
export const instructionTable = (caption, none) => ({ rows, more }) =>
  !rows.length && !more ? empty(none) : table({
    caption,
    saves: true,
    rows,
    more,
    columns: [
      { head: t("reference"), cell: ({ line }) => instruction(line.id, line.reference), by: ({ line }) => line.reference },
      { head: t("by"), cell: ({ line }) => account(line, "by"), by: ({ line }) => line.by_name },
      { head: t("counterparty"), cell: ({ line }) => account(line, "counterparty"), by: ({ line }) => line.counterparty_name ?? "" },
      { head: t("settle_day"), cell: ({ line }) => line.settle_day, by: ({ line }) => line.settle_day },
      { head: t("state"), cell: ({ line, why }) => [instructionState(line), reason(line, why)], by: ({ line }) => line.code },
    ],
  });

export const reason = (line, why) =>
  (why || line.code) && h("span", { class: "why" }, line.code && [h("code", { title: said("code", line.code) }, line.code), " "], text(why && (language() === "en" || !line.code) ? why : said("code", line.code)));

/** Messages are no part of the ledger: they have no past. */
export const refusedMessages = () => pages("exceptions/messages", { at: "" });

const messageTable = ({ rows, more }) =>
  rows.length ? [
    table({
      caption: t("messages"),
      saves: true,
      rows,
      more,
      columns: [
        { head: t("messages.number"), cell: (line) => String(line.number) },
        { head: t("time"), cell: (line) => time(line.received_at) },
        { head: t("reference"), cell: (line) => [text(line.tx_id), h("span", { class: "why" }, text(line.file))] },
        { head: t("account"), cell: (line) => account(line) },
        { head: t("state"), cell: (line) => [line.code && mark("bad", line.code), h("span", { class: "why" }, text(line.reason))] },
      ],
    }),
    h("p", { class: "why" }, t("messages.next"), " ", h("code", {}, "p2pledger message --help")),
  ] : empty(mark("good", t("messages.none")));

const newestFirst = (rows) => sortedBy(rows, ({ line }) => `${line.settle_day} ${line.reference}`).reverse();

export default async function ({ page, signal }) {
  const title = t(`menu.${page}`);
  const sections = page === "instructions" ? [section("", () => pages("instructions"), (found) => instructionTable(title, t("instructions.none"))({ ...found, rows: newestFirst(found.rows) }))] : [
    section(t("menu.instructions"), () => pages("exceptions"), instructionTable(title, mark("good", t("desk.no_fails"))), { wide: true, live: signal }),
    section(t("messages"), refusedMessages, messageTable, { wide: true, live: signal }),
  ];
  return { title, body: [heading("", title), page === "instructions" && await retiredNote(), h("div", { class: "sections" }, await Promise.all(sections))] };
}
