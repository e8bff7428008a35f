// Instructions, and first of all those that do not get on by themselves: the exceptions queue.

import { h } from "../dom.js";
import { account, instruction, text } from "../links.js";
import { retiredNote } from "../retired.js";
import { empty, heading, mark, pages, section, sortedBy, table } from "../parts.js";
import { lookUp } from "../signing/lookup.js";
import { instructionState } from "../states.js";
import { language, said, t, time } from "../words.js";

/** Names a party's own instructions by its own references, and others that have no common one by their senders', on this page and the following ones. */
export async function withOwnReferences({ rows, more, ...page }, party) {
  const isOwn = (line, end) => party.accounts.includes(line[end]) || line[`${end}_owner`] === party.name;
  const terms = await lookUp("instructions", rows.filter(({ line }) => !line.reference || isOwn(line, "by")).map(({ line }) => line.id));
  const named = rows.map((row) => ({ ...row, isOwnTurn: isOwn(row.line, "counterparty") && !isOwn(row.line, "by"), line: { ...row.line, reference: terms.get(row.line.id)?.own_reference || row.line.reference } }));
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
      { head: t("state"), cell: ({ line, why, isOwnTurn }) => [instructionState(line), reason(line, why, isOwnTurn)], by: ({ line }) => line.code },
    ],
  });

/** The ledger's sentences are English, so other languages explain the code. With `isOwnTurn`, the missing side is the reader's. */
export function reason({ code }, why, isOwnTurn = false) {
  const meaning = code && (code === "CMIS" && isOwnTurn ? t("work.your_turn") : said("code", code));
  return (why || code) && h("span", { class: "why" }, code && [h("code", { title: meaning }, code), " "], text(why && (language() === "en" || !code) ? why : meaning));
}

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
