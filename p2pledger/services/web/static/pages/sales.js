// A sale of restricted shares, and the restrictions of a share.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, asset, link, sentence, short } from "../links.js";
import { record, table } from "../parts.js";
import { stage } from "../states.js";
import { amount, number, said, t } from "../words.js";
import { listed, minute, termsPage } from "./terms.js";

const saleLink = (line) => link(address("sale", line.sale), said("sale", line.kind));

const saleTerms = (line) => [
  [t("sale.seller"), line.seller && account(line, "seller")],
  [t("sale.buyer"), account(line, "buyer")],
  [t("cap.shares"), [amount(line.quantity), " ", asset(line.asset), line.kind === "drag_along" && h("span", { class: "why" }, t("sale.with_options"))]],
  [t("board.price"), amount(line.price, line.money)],
  [t("sale.consenting"), Number(line.needed) ? t("sale.of_needed", { count: number(line.consenting), needed: number(line.needed) }) : null],
];

const sale = (line) => ({
  kind: said("sale", line.kind),
  title: line.asset,
  state: [stage(line.status), sentence(line.note)],
  terms: [
    ...saleTerms(line),
    [t("offering.sold"), Number(line.sold) ? amount(line.sold) : null],
    [t("sale.rights"), listed(line.rights.map((each) => said("right", each)))],
    [t("until"), minute(line.deadline_at)],
    [t("action.merger"), line.action && link(address("reorganisation", line.action), short(line.action))],
  ],
});

const saleTable = (rows) =>
  table({
    caption: t("sale.all"),
    rows,
    columns: [
      { head: t("kind"), cell: saleLink },
      { head: t("sale.seller"), cell: (line) => account(line, "seller") },
      { head: t("sale.buyer"), cell: (line) => account(line, "buyer") },
      { head: t("cap.shares"), cell: (line) => amount(line.quantity), number: true },
      { head: t("board.price"), cell: (line) => amount(line.price, line.money), number: true },
      { head: t("until"), cell: (line) => minute(line.deadline_at) },
      { head: t("state"), cell: (line) => stage(line.status) },
    ],
  });

function restrictionTerms(terms) {
  const rights = [["approval", terms.needs_approval, "company"], ["company_refusal", terms.company_refusal, "company"], ["investor_refusal", terms.investor_refusal, "investor"], ["tag_along", terms.tag_along, "investor"]];
  return record([
    [t("sale.rights"), listed(rights.filter(([, applies]) => applies).map(([name, , who]) => [said("right", name), " ", h("span", { class: "unit" }, t("duration.day", { count: terms[`${who}_days`] }))]))],
    [t("sale.drag_along"), terms.drag_majority && t("vote.at_least", { value: terms.drag_majority })],
    [t("sale.floor"), terms.floor_price && amount(terms.floor_price, terms.money)],
    [t("sale.lock_up"), minute(terms.locked_until_at)],
    [t("sale.founders_lock_up"), minute(terms.founders_locked_until_at)],
    [t("sale.founders"), terms.founders.length ? accounts(terms, "founders") : null],
    [t("sale.representatives"), terms.representatives.length ? [accounts(terms, "representatives"), h("span", { class: "why" }, t("sale.threshold", { count: terms.threshold }))] : null],
    [t("sale.issuable"), Number(terms.issuable) ? t("sale.used", { limit: number(terms.issuable), used: number(terms.delivered) }) : null],
    [t("sale.takeover"), terms.takeover && link(address("reorganisation", terms.takeover), t("action.merger"))],
    [t("sale.version"), String(terms.version)],
  ]);
}

export default async ({ id }) => termsPage(id, sale(await get("views/sale", { sale: id })));

export const decisionSubject = (line) => (line.sale ? [[t("kind"), saleLink(line.sale)], ...saleTerms(line.sale)] : []);

export async function instrumentBlocks(name, terms) {
  const { restrictions, sales } = await terms;
  return [restrictions && [t("sale.restrictions"), restrictionTerms(restrictions)], sales.length > 0 && [t("sale.all"), saleTable(sales)]];
}
