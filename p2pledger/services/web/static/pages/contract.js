// A contract: its term sheet in the language of who reads, and what it will pay. First the contracts of a party.

import { address, go, here } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, block as blockLink, link, namedAsset, reference, sentence, short, text } from "../links.js";
import { block, empty, heading, mark, pages, record, section, sortedBy, table } from "../parts.js";
import { columns } from "../plots.js";
import { amount, language, number, said, t, time } from "../words.js";

const STATES = { running: "good", ended: "plain", dissolved: "plain", late: "bad", defaulted: "bad" };
const state = (status) => mark(STATES[status] ?? "wait", said("contract", status));

/** What the ledger says in both languages. */
const spoken = (words) => text(language() === "zh" ? words.chinese : words.english);

export const contractTable = ({ lines }) =>
  lines.length ? table({
    caption: t("menu.contracts"),
    saves: true,
    rows: lines,
    columns: [
      { head: t("contract"), cell: (line) => link(address("contract", line.contract), short(line.contract)) },
      { head: t("between"), cell: (line) => [account(line, "by"), " · ", account(line, "other")] },
      { head: t("next_at"), cell: (line) => time(line.next_at, { seconds: false }), by: (line) => line.next_at ?? "" },
      { head: t("state"), cell: (line) => [state(line.status), h("span", { class: "why" }, sentence(line.next))], by: (line) => line.status },
    ],
  }) : empty(t("desk.no_contracts"));

export default async function ({ page, id, parameters }) {
  return page === "contracts" || !id ? all(id) : one(id, parameters.get("assume") ?? "");
}

async function all(party) {
  const { lines } = await get("parties", { limit: 1000 });
  return {
    title: t("menu.contracts"),
    body: [
      heading("", t("menu.contracts")),
      h("nav", { class: "choices", "aria-label": t("contract.chosen") }, sortedBy(lines, (each) => each.name).map((each) =>
        h("a", { href: address("contracts", each.name), "aria-current": each.name === party && "true" }, text(each.name)))),
      party ? await section("", () => get(`parties/${part(party)}/contracts`), contractTable) : empty(t("contract.chosen")),
    ],
  };
}

async function one(id, assume) {
  const { contract, type, sheet, flows, unknown, text_hashes } = await get(`contracts/${part(id)}`, { assume });
  const units = (lines) => lines.map((line) => h("div", {}, account(line), " ", amount(line.amount, line.asset)));
  return {
    title: t("contract.title", { id: id.slice(0, 8) }),
    body: [
      heading(t("contract"), spoken(type), state(contract.status)),
      h("div", { class: "sections" },
        block(t("contract.stands"), record([
          [t("contract.by"), account(contract, "by")],
          [t("contract.other"), account(contract, "other")],
          [t("next_at"), time(contract.next_at)],
          [t("what_happens"), sentence(contract.next)],
          [t("contract.owed"), contract.owed.length ? units(contract.owed) : null],
          [t("contract.pledged"), contract.pledged.length ? units(contract.pledged) : null],
          [t("contract.text"), text_hashes.length ? text_hashes.map((hash) => h("div", {}, h("code", {}, hash))) : null],
          [t("identifier"), h("code", {}, contract.contract)],
        ])),
        block(t("contract.sheet"), record(sheet.map((line) => [[spoken(line.part), line.part.english && ": ", spoken(line.label)], spoken(line.value)]))),
        block(t("contract.events"), [(unknown || assume) && assumption(unknown, assume), !unknown && payments(contract, flows)], { wide: true }),
        await section(t("contract.trail"), () => pages(`contracts/${part(id)}/trail`), (found) => trailTable(contract, found), { wide: true })),
    ],
  };
}

/** What a contract will pay may depend on a rate that nobody knows: then one can say what to reckon with. */
const assumption = (unknown, assume) =>
  h("form", { class: "notice", onsubmit: (event) => {
    event.preventDefault();
    go(here({ assume: new FormData(event.currentTarget).get("assume") }));
  } },
    h("p", {}, text(unknown)),
    h("label", {}, t("contract.assume"), " ", h("input", { name: "assume", value: assume, placeholder: "SHIBOR-3M=0.018" }), " ", h("button", {}, t("contract.reckon"))));

/** Payer and payee. `by` receives positive amounts, and pays negative ones. */
const between = (contract, flow) => (flow.amount.startsWith("-") ? ["by", "other"] : ["other", "by"]).map((side, place) => [place > 0 && " → ", account(contract, side)]);

function trailTable(contract, { rows, more }) {
  const sent = (each) => h("div", {}, reference("transaction", each.id, t("transaction")), each.refusal && [" ", mark("bad", t("refused"))], h("span", { class: "why" }, text(each.refusal)));
  const executed = (flow) => h("div", {}, spoken(flow.what), Number(flow.amount) !== 0 && [": ", between(contract, flow), " ", amount(flow.amount.replace("-", ""), flow.asset)]);
  const changed = (change) => h("div", { class: "why" }, h("strong", {}, text(`${change.record} ${change.of}`)),
    change.fields.map((each) => h("div", {}, text(`${each.field}: ${each.before ? `${each.before} → ` : ""}${each.after || "–"}`))));
  return table({
    caption: t("contract.trail"),
    rows,
    more,
    columns: [
      { head: t("time"), cell: (line) => blockLink(line.height, time(line.time)) },
      { head: t("contract.trigger"), cell: (line) => (line.transactions.length ? line.transactions.map(sent) : t("contract.scheduled")) },
      { head: t("about"), cell: (line) => [
        line.transactions.flatMap((each) => each.operations).map((each) => h("div", {}, said("operation", each.split(":")[0]))),
        line.events.map(executed),
        line.observed.map((each) => h("div", { class: "why" }, text(`${each.name} ${each.day}: ${each.value} (${each.publisher})`))),
        line.changes.length > 0 && h("details", {}, h("summary", {}, t("contract.changes")), line.changes.map(changed)),
      ] },
    ],
  });
}

function payments(contract, flows) {
  if (!flows.length) return empty(t("contract.no_events"));
  const day = (flow) => flow.time.slice(0, 10);
  return [
    columns(t("contract.plot"), flows.map((flow) => ({ value: Number(flow.amount), name: day(flow), label: `${day(flow)}: ${number(flow.amount)} ${flow.asset}` }))),
    h("p", { class: "why" }, t("contract.plot.note", { party: contract.by_name ?? contract.by.slice(0, 12) })),
    table({
      caption: t("contract.events"),
      saves: true,
      rows: flows,
      columns: [
        { head: t("day"), cell: day, by: day },
        { head: t("about"), cell: (flow) => spoken(flow.what), by: (flow) => flow.event },
        { head: t("who_pays"), cell: (flow) => between(contract, flow) },
        { head: t("amount"), cell: (flow) => amount(flow.amount.replace("-", "")), by: (flow) => flow.amount.replace("-", ""), number: true },
        { head: t("asset"), cell: (flow) => namedAsset(flow), by: (flow) => flow.asset },
        { head: t("contract.left"), cell: (flow) => amount(flow.left), number: true },
      ],
    }),
  ];
}
