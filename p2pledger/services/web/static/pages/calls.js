// The calls of the network's application, with their results, events and payments.

import { address } from "../address.js";
import { h } from "../dom.js";
import { account, asset, link, visible } from "../links.js";
import { empty, pages, record, table } from "../parts.js";
import { outcome } from "../states.js";
import { amount, number, t, time } from "../words.js";

const MAX_SHOWN = 300;
/** The empty pages that are read before the reader is asked to go on. */
const MAX_EMPTY_PAGES = 10;

export const code = (written) => h("code", { dir: "ltr" }, visible(written));

/** A text that may have many kilobytes. */
export const folded = (written) =>
  (written.length <= MAX_SHOWN ? code(written) : h("details", {}, h("summary", {}, code(`${written.slice(0, 80)}…`)), code(written)));

const payment = (line) => h("div", {}, account(line, "source"), " → ", account(line, "target"), ": ", amount(line.amount), " ", asset(line.asset));
const event = (line) => h("div", {}, folded(`${line.name}(${line.text})`));
const refusal = (line) => [outcome(line.code), line.rule && h("span", { class: "why" }, code(line.rule))];

/** A page of calls. The server ends one after some work, so it may have found none yet. */
export async function callPages(method, load = () => pages("application/transactions", { method })) {
  let page = await load();
  for (let count = 1; !page.rows.length && page.more && count < MAX_EMPTY_PAGES; count++) page = await page.more();
  return { rows: page.rows, more: page.more && (() => callPages(method, page.more)) };
}

export const callTable = ({ rows, more }) => [
  rows.length || more ? table({
    caption: t("application.calls"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("time"), cell: (line) => link(address("transaction", line.id), time(line.time)) },
      { head: t("application.caller"), cell: (line) => [...new Map(line.calls.map((call) => [call.by, call])).values()].map((call) => h("div", {}, account(call, "by"))) },
      { head: t("application.call"), cell: (line) => line.calls.map((call) => h("div", {}, folded(call.text), call.value_text && [" → ", folded(call.value_text)])) },
      { head: t("outcome"), cell: refusal },
      {
        head: t("application.effects"),
        cell: (line) => [line.payments.map(payment), line.events?.map(event), !line.is_whole && link(address("transaction", line.id), t("application.all_effects"))],
      },
    ],
  }) : empty(t("application.no_calls")),
  h("p", { class: "why" }, t("application.trials")),
];

/** What the calls of one successful transaction have returned and done. */
export const callEffects = ({ calls, events, payments }) => record([
  ...calls.map((call, place) => [
    calls.length > 1 ? `${t("application.result")} ${number(place + 1)}` : t("application.result"),
    [code(call.method), " → ", folded(call.value_text || "null")],
  ]),
  [t("application.payments"), payments.length ? payments.map(payment) : null],
  [t("application.its_events"), events ? (events.length ? events.map(event) : null) : t("application.events_closed")],
]);
