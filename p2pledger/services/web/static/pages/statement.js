// The statement of account of a party: opening balances, movements and closing balances.

import { address, at, here } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, APPLICATION, block as blockLink, link, partyLabel, reference, text } from "../links.js";
import { dayChooser, empty, heading, mark, section, table } from "../parts.js";
import { amount, dayOf, period, said, t, time } from "../words.js";
import { obligationTable } from "./obligations.js";

const EVENTS_ON_PAGE = 1000;

export default async function ({ id, parameters }) {
  const party = await get(`parties/${part(id)}`);
  const days = { first: parameters.get("first") || dayOf(new Date(party.at.time)), last: parameters.get("last") ?? "" };
  const times = period(days);
  if (at() && !(times.last && times.last < party.at.time)) times.last = party.at.time;
  const after = parameters.get("after") ?? "";
  return {
    title: `${t("statement")} ${party.name}`,
    body: [
      heading(t("statement"), link(address("member", id), text(id === APPLICATION ? t("application.account") : party.account_label || party.name || id))),
      dayChooser(days, { after: null }),
      h("div", { class: "sections" }, await section("", () => get(`parties/${part(id)}/statement`, { ...times, after, limit: EVENTS_ON_PAGE, at: "" }), (answer) => [partNotice(after, answer), statement(answer)])),
    ],
  };
}

/** Says that the page has only a part of the period, and links to the others. */
function partNotice(after, { next }) {
  const last = next && new URL(next, location.href).searchParams.get("after");
  return Boolean(after || last) && h("p", { class: "notice" }, t("statement.part"),
    after && [" ", link(here({ after: null }), t("statement.first_part"))],
    last && [" ", link(here({ after: last }), t("statement.next_part"))]);
}

const cause = (line) => (line.business_cause ? said("cause", line.business_cause) : line.what);

/** A scheduled task has no transaction. Its line leads to the instruction that it has settled, or else to its block. */
function causeLink(line) {
  if (line.transaction) return reference("transaction", line.transaction, cause(line));
  return isOfInstruction(line) ? reference("instruction", line.cause_id, cause(line)) : blockLink(line.height, cause(line));
}

const isOfInstruction = (line) => line.cause_id !== "" && line.reference.startsWith("instruction ");

function referenceLink(line) {
  const label = text(line.business_cause ? line.own_reference : line.reference);
  return label && isOfInstruction(line) ? reference("instruction", line.cause_id, label) : label;
}

const counterparty = (name, labels) => (/^[0-9a-f]{64}$/.test(name) ? account({ account: name, account_label: labels[name] }) : text(partyLabel(name)));

/** The columns that say which balance a line belongs to. */
const place = (balances, labels) => [
  balances.some((line) => line.account !== balances[0].account) && { head: t("account"), cell: (line) => account(line) },
  { head: t("asset"), cell: (line) => [link(address("instrument", line.asset), text(labels[line.asset] ?? line.asset)), line.bucket !== "free" && h("span", { class: "why" }, said("bucket", line.bucket))] },
].filter(Boolean);

const statement = ({ adds_up, balances, lines, obligations, labels }) => [
  h("h2", {}, t("statement.balances"), " ", adds_up ? mark("good", t("statement.adds_up")) : mark("bad", t("statement.differs"))),
  table({
    caption: t("statement.balances"),
    saves: true,
    rows: balances,
    columns: [
      ...place(balances, labels),
      ...["opening", "moved", "closing"].map((name) => ({ head: t(`statement.${name}`), cell: (line) => amount(line[name]), number: true })),
      ...(balances.some((line) => Number(line.frozen)) ? [{ head: t("frozen"), cell: (line) => amount(line.frozen), number: true }] : []),
    ],
  }),
  h("h2", {}, t("statement.moved")),
  lines.length ? table({
    caption: t("statement.moved"),
    saves: true,
    rows: lines,
    columns: [
      { head: t("time"), cell: (line) => blockLink(line.height, time(line.time)), by: (line) => line.height },
      ...place(balances, labels),
      { head: t("about"), cell: (line) => [causeLink(line), h("span", { class: "why" }, text(line.cause_detail))] },
      { head: t("reference"), cell: referenceLink, by: (line) => line.own_reference },
      { head: t("counterparty"), cell: (line) => counterparty(line.business_counterparty || line.counterparty, labels) },
      { head: t("amount"), cell: (line) => amount(line.amount), number: true },
      { head: t("balance"), cell: (line) => amount(line.balance), number: true },
    ],
  }) : empty(t("statement.none")),
  obligations.length > 0 && [h("h2", {}, t("obligations")), obligationTable({ rows: obligations })],
];
