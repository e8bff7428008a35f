// What holders decide: a vote, a sale of restricted shares, a reorganisation; and the restrictions of a share.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, asset, link, sentence, short, text } from "../links.js";
import { block, empty, heading, mark, record, table } from "../parts.js";
import { shares } from "../plots.js";
import { stage } from "../states.js";
import { amount, number, said, t, time } from "../words.js";

export default async function ({ page, id }) {
  const line = await get(`views/${page}`, { [page === "reorganisation" ? "action" : page]: id });
  const { kind, title, state, terms, beside = [] } = { vote, sale, reorganisation }[page](line);
  return {
    title: `${kind} ${title}`,
    body: [
      heading(kind, text(title), state),
      h("div", { class: "sections" }, block(t("terms"), record([...terms, [t("identifier"), h("code", {}, id)]])), beside),
    ],
  };
}

const minute = (moment) => moment && time(moment, { seconds: false });
const listed = (items) => (items.length ? items.map((item) => h("div", {}, item)) : null);

// --- votes -----------------------------------------------------------------------------------------------------------

/** A candidate's name is the issuer's text. */
const choiceOf = (line, choice) => (line.seats ? text(choice) : said("answer", choice));
const voteState = (line) => stage(line.result || line.status);
const threshold = (written) => written.replace(/^(at least|more than) (.*)/, (_, how, value) => (how === "at least" ? t("vote.at_least", { value }) : t("vote.more_than", { value })));

export const voteLink = (line) => link(address("vote", line.vote), text(line.question));

export const voteTerms = (line) => [
  [t("cap.classes"), listed(line.classes.map((each) => asset(each.asset)))],
  [t("record_day"), line.record_day],
  [t("vote.quorum"), threshold(line.quorum)],
  [t("vote.majority"), [threshold(line.majority), " ", said("base", line.majority_of), line.by_class && h("span", { class: "why" }, t("vote.by_class"))]],
  [t("vote.seats"), line.seats ? String(line.seats) : null],
  [t("vote.candidates"), line.seats ? listed(line.choices.map(text)) : null],
  [t("document"), line.document && short(line.document)],
];

const vote = (line) => ({
  kind: t("vote"),
  title: line.question,
  state: voteState(line),
  terms: [
    [t("issuer"), account(line, "by")], ...voteTerms(line), [t("offering.closes"), minute(line.closes_at)],
    [t("stage.elected"), listed(line.elected.map(text))], [t("vote.tied"), listed(line.tied.map(text))],
  ],
  beside: block(t("vote.count"), line.shows_count ? line.classes.map((each) => count(line, each)) : empty(t("vote.hidden"))),
});

const count = (line, { asset: name, result, eligible, present, choices }) => [
  line.classes.length > 1 && h("h3", {}, name, " ", result && stage(result)),
  shares(t("vote.count"), choices.map((each) => ({ name: choiceOf(line, each.choice), share: each.amount / (present * (line.seats || 1) || 1), note: number(each.amount) }))),
  h("p", { class: "why" }, t("vote.present", { present: number(present), eligible: number(eligible) })),
];

export const voteTable = ({ rows, more }) =>
  table({
    caption: t("vote.all"),
    rows: rows.toSorted((one, other) => other.record_day.localeCompare(one.record_day)),
    more,
    columns: [
      { head: t("vote.question"), cell: voteLink },
      { head: t("record_day"), cell: (line) => h("time", {}, line.record_day) },
      { head: t("offering.closes"), cell: (line) => minute(line.closes_at) },
      { head: t("state"), cell: voteState },
    ],
  });

// --- restricted shares -----------------------------------------------------------------------------------------------

export const saleLink = (line) => link(address("sale", line.sale), said("sale", line.kind));

export const saleTerms = (line) => [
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

export const saleTable = (rows) =>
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

export function restrictionTerms(terms) {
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

// --- reorganisations -------------------------------------------------------------------------------------------------

export const reorganisationLink = (line) => link(address("reorganisation", line.action), said("action", line.kind));

export const reorganisationTerms = (line) => [
  [t("asset"), asset(line.asset)],
  [t("reorganisation.by"), account(line, "by")],
  ...line.options.map((each) => [
    line.is_elective ? t("reorganisation.option", { number: each.option }) : t("reorganisation.outturn"),
    [text(each.terms), line.is_elective && [each.is_default && [" ", mark("plain", t("reorganisation.default"))], h("span", { class: "why" }, t("reorganisation.elected", { count: number(each.elected) }))]],
  ]),
];

const reorganisation = (line) => ({
  kind: said("action", line.kind),
  title: line.asset,
  state: stage(line.status),
  terms: [
    ...reorganisationTerms(line),
    [t("record_day"), line.record_day],
    [t("reorganisation.effective"), minute(line.effective_at)],
    [t("reorganisation.needs"), listed(line.needs.map((each) => amount(each.amount, each.asset)))],
    [t("about"), sentence(line.next)],
  ],
});
