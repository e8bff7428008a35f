// A company's cap table at a date, with its grants, records and history; one certificate's chain; one grant's vesting.

import { address, here } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, asset, link, text } from "../links.js";
import { block, dayChooser, empty, failure, figures, heading, mark, pages, record, section, sortedBy, table } from "../parts.js";
import { amount, number, said, t } from "../words.js";

export default async function ({ id, parameters }) {
  if (parameters.has("certificate")) return chain(id, parameters.get("certificate"));
  return parameters.has("grant") ? vesting(id, parameters.get("grant")) : capTable(id, parameters.get("day") ?? "");
}

const certificateLink = (company, label) => link(address("company", company, { certificate: label }), text(label));
const spaced = (nodes) => nodes.map((node, place) => [place > 0 && ", ", node]);
const quantity = (head, field) => ({ head, cell: (line) => line[field] !== "" && amount(line[field]), by: (line) => line[field], number: true });

async function capTable(company, day) {
  const path = `companies/${part(company)}`;
  const now = await pages(path, {}, "stakes");
  const { name, day: today } = now.answer;
  const head = [
    heading(t("cap"), text(name || company), day && link(here({ day: null }), t("cap.today"))),
    dayChooser({ day: day || today }),
  ];
  let stakes = now;
  try {
    if (day) stakes = await pages(path, { day }, "stakes");
  } catch (error) {
    return { title: `${t("cap")} ${name}`, body: [head, block("", failure(error))] };
  }
  const whole = stakes.answer;
  const [grants, records, history] = await Promise.all([
    section(t("cap.grants"), () => pages(`${path}/grants`, { day }), grantTable(company), { wide: true }),
    section(t("cap.records"), () => pages(`${path}/records`, { day }), recordTable, { wide: true }),
    section(t("cap.history"), () => pages(`${path}/history`), historyTable(company), { wide: true }),
  ]);
  const total = (field) => whole.classes.reduce((sum, line) => sum + Number(line[field]), 0);
  return {
    title: `${t("cap")} ${name}`,
    body: [
      head,
      !whole.is_complete && h("p", { class: "notice" }, t("cap.incomplete")),
      whole.has_uncounted_rights && h("p", { class: "notice" }, t("cap.diluted.uncounted")),
      figures([
        [t("outstanding"), number(whole.outstanding)],
        [t("cap.diluted"), number(whole.fully_diluted), t("cap.diluted.note")],
        [t("cap.options"), number(+total("options").toFixed(8))],
        [t("cap.available"), number(+total("available").toFixed(8))],
      ]),
      h("div", { class: "sections" },
        block(t("cap.holders"), stakeTable(company, stakes), { wide: true }),
        block(t("cap.classes"), classTable(whole), { wide: true }),
        whole.pools.length > 0 && block(t("cap.pools"), poolTable(whole), { wide: true }),
        grants,
        records,
        history),
    ],
  };
}

function stakeTable(company, { rows, more, answer }) {
  if (!rows.length && !more) return empty(t("cap.no_holders"));
  const share = (field, of) => (line) => line.account === answer.company ? t("cap.treasury") : `${(100 * line[field] / (Number(answer[of]) || 1)).toFixed(2)} %`;
  const names = Object.fromEntries(answer.classes.map((line) => [line.asset, line.name]));
  return table({
    caption: t("cap.holders"),
    saves: true,
    rows: more ? rows : sortedBy(rows, (line) => -line.fully_diluted),
    more,
    columns: [
      { head: t("holder"), cell: (line) => account(line), by: (line) => line.account_name ?? line.account },
      answer.classes.length > 1 && { head: t("cap.class"), cell: (line) => text(names[line.asset]), by: (line) => line.asset },
      quantity(t("cap.shares"), "shares"),
      { head: t("cap.of_outstanding"), cell: share("shares", "outstanding"), number: true },
      quantity(t("cap.options"), "options"),
      quantity(t("cap.diluted"), "fully_diluted"),
      { head: t("cap.of_diluted"), cell: share("fully_diluted", "fully_diluted"), number: true },
      { head: t("cap.certificates"), cell: (line) => spaced(line.certificates.map((each) => [certificateLink(company, each.label), " ", h("span", { class: "unit" }, number(each.quantity))])) },
    ].filter(Boolean),
  });
}

const classTable = ({ classes }) =>
  table({
    caption: t("cap.classes"),
    rows: classes,
    columns: [
      { head: t("cap.class"), cell: (line) => [text(line.name), line.is_preferred && [" ", mark("plain", t("cap.preferred"))], line.converts_to && h("span", { class: "why" }, t("cap.converts", { ratio: line.ratio, asset: line.converts_to }))] },
      { head: t("asset"), cell: (line) => asset(line.asset) },
      quantity(t("cap.authorised"), "authorised"),
      quantity(t("outstanding"), "outstanding"),
      quantity(t("cap.options"), "options"),
      quantity(t("cap.diluted"), "fully_diluted"),
    ],
  });

const poolTable = ({ pools }) =>
  table({
    caption: t("cap.pools"),
    rows: pools,
    columns: [
      { head: t("name"), cell: (line) => text(line.name) },
      quantity(t("cap.reserved"), "reserved"),
      quantity(t("cap.options"), "options"),
      quantity(t("cap.exercised"), "exercised"),
      quantity(t("cap.available"), "available"),
    ],
  });

const grantTable = (company) => ({ rows, more }) =>
  rows.length || more ? table({
    caption: t("cap.grants"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("cap.grant"), cell: (line) => link(address("company", company, { grant: line.label }), text(line.label)), by: (line) => line.label },
      { head: t("holder"), cell: (line) => account(line, "holder"), by: (line) => line.holder_name ?? line.holder },
      { head: t("day"), cell: (line) => h("time", {}, line.day), by: (line) => line.day },
      { head: t("cap.price"), cell: (line) => amount(line.price, line.money), number: true },
      quantity(t("cap.granted"), "quantity"),
      quantity(t("cap.vested"), "vested"),
      quantity(t("cap.exercised"), "exercised"),
      quantity(t("cap.exercisable"), "exercisable"),
    ],
  }) : empty(t("cap.no_grants"));

const money = (value) => value !== "" && amount(...value.split(" "));

const recordTable = ({ rows, more }) =>
  rows.length || more ? table({
    caption: t("cap.records"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("cap.record"), cell: (line) => [text(line.label), h("span", { class: "why" }, said("record_kind", line.kind))], by: (line) => line.label },
      { head: t("holder"), cell: (line) => account(line, "holder"), by: (line) => line.holder_name ?? line.holder },
      { head: t("day"), cell: (line) => h("time", {}, line.day), by: (line) => line.day },
      { head: t("cap.paid"), cell: (line) => money(line.paid), number: true },
      quantity(t("cap.shares"), "quantity"),
      quantity(t("cap.vested"), "vested"),
      { head: t("cap.price"), cell: (line) => money(line.exercise_price), number: true },
      { head: t("terms"), cell: (line) => [
        line.asset && asset(line.asset),
        line.terms && text(line.terms),
        line.last_vesting_day && (line.has_stopped ? t("cap.stopped_on", { day: line.last_vesting_day }) : t("cap.vests_until", { day: line.last_vesting_day })),
        line.awaits.length > 0 && [t("cap.awaits"), " ", spaced(line.awaits.map(text))],
        line.expiry_day && [t("board.expires"), " ", h("time", {}, line.expiry_day)],
      ].filter(Boolean).map((each) => h("div", {}, each)) },
    ],
  }) : empty(t("cap.no_records"));

const historyTable = (company) => ({ rows, more, answer }) =>
  answer.is_readable ? table({
    caption: t("cap.history"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("day"), cell: (line) => link(here({ day: line.day }), h("time", {}, line.day)) },
      { head: t("cap.event"), cell: (line) => [said("entry", line.kind), line.is_imported && [" ", mark("plain", t("cap.imported"))]] },
      { head: t("about"), cell: (line) => [text(line.subject), line.quantity !== "" && [" ", amount(line.quantity)], line.note !== "" && h("span", { class: "why" }, text(line.note))] },
      { head: t("cap.ended"), cell: (line) => spaced(line.ended.map((label) => certificateLink(company, label))) },
      { head: t("issued"), cell: (line) => line.issued.map((each) => h("div", {}, certificateLink(company, each.label), " ", amount(each.quantity), " ", account(each, "holder"))) },
    ],
  }) : empty(t("cap.hidden"));

async function chain(company, label) {
  const { lines, unread } = await get(`companies/${part(company)}/chain`, { label });
  const own = lines.find((line) => line.label === label);
  const labels = (field) => (line) => spaced(line[field].map((each) => (unread.includes(each) ? text(each) : certificateLink(company, each))));
  const state = (line) => (line.ended_by ? [mark("plain", t("cap.ended_by", { how: said("entry", line.ended_by) })), " ", h("time", {}, line.ended_day)] : mark("good", t("cap.live")));
  return {
    title: `${t("cap.certificate")} ${label}`,
    body: [
      heading(t("cap.certificate"), text(label), state(own), h("div", { class: "choices" }, link(address("company", company), t("cap")))),
      h("div", { class: "sections" },
        block("", record([[t("holder"), account(own, "holder")], [t("cap.shares"), [amount(own.quantity), " ", asset(own.asset)]], [t("board.price"), text(own.price)], [t("issue_day"), own.day]]), { wide: true }),
        block(t("cap.chain"), [table({
          caption: t("cap.chain"),
          rows: lines,
          columns: [
            { head: t("cap.certificate"), cell: (line) => (line === own ? h("strong", {}, text(label)) : certificateLink(company, line.label)) },
            { head: t("holder"), cell: (line) => account(line, "holder") },
            quantity(t("cap.shares"), "quantity"),
            { head: t("issued"), cell: (line) => [said("entry", line.issued_by), " ", h("time", {}, line.day)] },
            { head: t("cap.predecessors"), cell: labels("predecessors") },
            { head: t("state"), cell: state },
            { head: t("cap.successors"), cell: labels("successors") },
          ],
        }), unread.length > 0 && h("p", { class: "why" }, t("cap.unread", { count: unread.length }))], { wide: true })),
    ],
  };
}

const grantTerms = (grant) => [
  [t("holder"), account(grant, "holder")],
  [t("asset"), asset(grant.asset)],
  [t("cap.price"), amount(grant.price, grant.money)],
  [t("cap.exercisable"), amount(grant.exercisable)],
  [t("board.expires"), grant.expiry_day],
];

async function vesting(company, label) {
  const { grant, day, accelerated, instalments, awaits } = await get(`companies/${part(company)}/vesting`, { label });
  return {
    title: `${t("cap.grant")} ${label}`,
    body: [
      heading(t("cap.grant"), text(label), h("div", { class: "choices" }, link(address("company", company), t("cap")))),
      figures([[t("cap.granted"), number(grant.quantity)], [t("cap.vested"), number(grant.vested)], [t("cap.exercised"), number(grant.exercised)], [t("cap.cancelled"), number(grant.cancelled)]]),
      h("div", { class: "sections" },
        block(t("terms"), record([
          ...grantTerms(grant),
          [t("day"), grant.day],
          [t("cap.pool"), text(grant.pool)],
          [t("cap.accelerated"), Number(accelerated) ? amount(accelerated) : null],
          [t("cap.awaits"), awaits.length ? spaced(awaits.map(text)) : null],
        ])),
        block(t("cap.vesting"), instalments.length ? table({
          caption: t("cap.vesting"),
          rows: instalments,
          sorts: false,
          columns: [
            { head: t("day"), cell: (line) => [h("time", {}, line.day), line.day <= day && [" ", mark("good", t("cap.vested"))]] },
            quantity(t("cap.options"), "quantity"),
            quantity(t("total"), "total"),
          ],
        }) : empty(t("cap.no_instalments")))),
    ],
  };
}

export const decisionSubject = ({ grant }) => [[t("cap.grant"), text(grant.label)], ...grantTerms(grant)];
