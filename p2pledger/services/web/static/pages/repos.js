// Repos and pledges: the list, and one of them or its master agreement, with margin.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, asset, link, reference, sentence, text } from "../links.js";
import { block, empty, following, heading, mark, pages, record, section, table } from "../parts.js";
import { amount, number, said, t, time } from "../words.js";

export default async function ({ page, id, signal }) {
  return page === "repos" || !id ? all(id, signal) : one(id, signal);
}

const STATES = { pending: "wait", running: "good", closed_out: "bad" };
const state = (line) => mark(STATES[line.status] ?? "plain", said("repo", line.status));
const some = (value, unit) => (Number(value) ? amount(value, unit) : null);

const marginState = (line) =>
  Number(line.called) ? mark("bad", t("repo.called")) : line.debtor ? mark("bad", t("repo.closed_out")) : mark("good", t("repo.no_call"));

export const repoTable = ({ rows, more = null }) =>
  rows.length || more ? table({
    caption: t("menu.repos"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("kind"), cell: (line) => link(address("repo", line.repo), said("repo", line.kind)), by: (line) => line.kind },
      { head: t("repo.sides"), cell: (line) => [account(line, "seller"), " → ", account(line, "buyer")], by: (line) => line.seller_name ?? "" },
      { head: t("repo.collateral"), cell: (line) => [amount(line.units), " ", asset(line.asset)], by: (line) => line.asset },
      { head: t("repo.cash"), cell: (line) => some(line.cash, line.money), by: (line) => line.cash, number: true },
      { head: t("repo.rate"), cell: (line) => Number(line.cash) > 0 && line.rate, number: true },
      { head: t("repo.end_day"), cell: (line) => line.end_day ?? t("repo.open_ended"), by: (line) => line.end_day ?? "9" },
      { head: t("state"), cell: state, by: (line) => line.status },
    ],
  }) : empty(t("repo.none"));

const agreementTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("repo.agreements"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("repo.agreement"), cell: (line) => link(address("repo", line.agreement), line.money), by: (line) => line.money },
      { head: t("between"), cell: (line) => [account(line, "by"), " · ", account(line, "other")], by: (line) => line.by_name ?? "" },
      { head: t("repo.open"), cell: (line) => number(line.open_count), by: (line) => line.open_count, number: true },
      { head: t("repo.margin"), cell: (line) => [marginState(line), Number(line.called) > 0 && h("span", { class: "why" }, call(line))], by: (line) => line.called },
    ],
  }) : empty(t("repo.no_agreements"));

const call = (line) => [account(line, "debtor"), ": ", amount(line.called, line.money), ", ", t("due"), " ", time(line.deadline_at, { seconds: false })];

async function all(party, signal) {
  const parts = await Promise.all([
    section(t("repo.open"), () => pages("repos", { party }), repoTable, { wide: true, live: signal }),
    section(t("repo.agreements"), () => pages("repos", { party }, "agreements"), agreementTable, { wide: true, live: signal }),
  ]);
  return { title: t("menu.repos"), body: [heading(text(party), t("menu.repos")), h("div", { class: "sections" }, parts)] };
}

async function one(id, signal) {
  const load = () => get(`repos/${part(id)}`);
  const answer = await load();
  return { title: nameOf(answer), body: following(signal, load, view, answer) };
}

const nameOf = ({ repo }) => (repo ? said("repo", repo.kind) : t("repo.agreement"));

function view(answer) {
  const { repo, agreement, terms, valuation, missing_price, lines } = answer;
  const { money } = agreement;
  const held = (entries, field) => (entries.length ? entries.map((each) => h("div", {}, account(each, field), ": ", amount(each.amount, each.asset))) : null);
  return [
    heading([account(agreement, "by"), " · ", account(agreement, "other")], nameOf(answer), repo && state(repo), marginState(agreement)),
    h("div", { class: "sections" },
      repo && block(t("repo.terms"), record([
        [t("repo.seller"), account(repo, "seller")],
        [t("repo.buyer"), account(repo, "buyer")],
        [t("repo.collateral"), [amount(repo.units), " ", asset(repo.asset)]],
        [t("repo.cash"), some(repo.cash, money)],
        [t("repo.rate"), Number(repo.cash) ? repo.rate : null],
        [t("repo.start_day"), repo.start_day],
        [t("repo.end_day"), repo.end_day ?? t("repo.open_ended")],
        [t("repo.price"), some(repo.repurchase_price, money)],
        [t("repo.income_to"), account(repo, repo.income_to)],
        [t("what_happens"), sentence(repo.next)],
        [t("repo.successors"), repo.successors.length ? repo.successors.map((each) => h("div", {}, reference("repo", each))) : null],
        [t("identifier"), h("code", {}, repo.repo)],
      ])),
      block(t("repo.margin"), [
        record([
          [t("repo.called"), Number(agreement.called) ? call(agreement) : null],
          [t("repo.closed_out"), Number(agreement.net_sum) ? [account(agreement, "debtor"), ": ", amount(agreement.net_sum, money)] : null],
          [t("repo.debtor"), valuation && account(valuation, "debtor")],
          [t("repo.exposure"), valuation && amount(valuation.exposure, money)],
          [t("repo.pledged"), valuation && amount(valuation.collateral, money)],
          [t("repo.shortfall"), valuation && amount(valuation.shortfall, money)],
          [t("repo.missing_price"), text(missing_price)],
          [t("repo.posted"), held(agreement.margin, "account") ?? t("clearing.none")],
          [t("repo.debts"), held(agreement.debts, "payer")],
        ]),
        h("p", { class: "why" }, t("repo.margin_note")),
      ]),
      block(t("repo.agreement"), record([
        [t("currency"), asset(money)],
        [t("repo.haircuts"), terms.eligible.map((each) => h("div", {}, asset(each.asset), " ", each.haircut))],
        [t("repo.threshold"), amount(terms.threshold, money)],
        [t("repo.grace_days"), String(terms.grace_days)],
        [t("repo.publishers"), accounts(terms, "publishers")],
        [t("repo.max_price_age"), number(terms.max_price_age)],
        [t("repo.day_count"), `ACT/${terms.year_days}`],
        [t("calendar"), text(terms.calendar)],
      ]), { wide: Boolean(repo) }),
      block(t("repo.open"), repoTable({ rows: lines }), { wide: true })),
  ];
}
