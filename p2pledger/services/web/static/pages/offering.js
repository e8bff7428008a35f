// An offering or a crowdfunding campaign: its terms, its results, and a campaign's milestones and votes.

import { address } from "../address.js";
import { get, token } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, link, namedAsset, sentence, short, text } from "../links.js";
import { allPages, block, empty, figures, heading, pages, record, table } from "../parts.js";
import { answerForm, choiceField, keyNotice, mayAnswer, numberField } from "../signing/answer.js";
import { unitsOf } from "../signing/operations.js";
import { stage } from "../states.js";
import { amount, number, said, t, time } from "../words.js";

const PRICE_DECIMALS = 8;
const VERDICTS = { release: 1, reject: 2, stop: 3 };

const kindOf = (line) => (line.is_campaign ? t("offering.campaign") : t("offering"));
const minute = (moment) => time(moment, { seconds: false });
const price = (line) => [amount(line.final_price || line.price), !line.final_price && line.max_price && [" – ", amount(line.max_price)], " ", h("span", { class: "unit" }, line.money)];

const offeringLink = (line) => link(address("offering", line.offering), text(line.registration));

const offeringTerms = (line) => [
  [t("board.security"), namedAsset(line, "security")],
  [t("board.quantity"), amount(line.quantity)],
  [t("board.price"), price(line)],
  [t("offering.method"), said("allotment", line.method)],
  [t("offering.target"), line.target && amount(line.target, line.money)],
  [t("offering.demand"), amount(line.demand)],
  [t("offering.closes"), minute(line.closes_at)],
];

/** Returns the parties that the reader signs for, and their subscriptions. */
async function ownBusiness(offering = "") {
  const own = token() ? await get("own-parties") : { parties: [] };
  const lists = await Promise.all(own.parties.map((investor) => allPages("views/subscriptions", { offering, investor })));
  return { parties: own.parties.map((each, place) => [each, own.parties_names[place]]), subscriptions: lists.flatMap(({ rows }) => rows) };
}

/** Returns a party's invitation to an offering, if it cannot subscribe until its broker has paid it. */
async function waitForBroker(party, offering) {
  const { lines } = await get(`parties/${party}/decisions`);
  return lines.find(({ task, answers }) => task.what === "subscribe" && task.reference === offering && !answers.length);
}

/** `investors` are [account, name] pairs. Without a price, a bid in an auction is non-competitive. */
function subscribeForm(line, investors) {
  const decimals = line.quantity.split(".")[1]?.length ?? 0;
  const fields = [
    investors.length > 1 && choiceField("investor", t("account"), investors),
    numberField("quantity", t("board.quantity"), { required: true }),
    line.method === "price_auction" && numberField("price", t("offering.limit")),
  ];
  return answerForm("subscribe", fields, ({ investor = investors[0][0], quantity, price: limit }) =>
    [investor, { investor, offering: line.offering, quantity: unitsOf(quantity, decimals), price: unitsOf(limit || "0", PRICE_DECIMALS) }]);
}

const subscriptionBlock = (rows) => rows.length > 0 && block(t("offering.yours"), table({
  caption: t("offering.yours"),
  rows,
  columns: [
    { head: t("board.security"), cell: (line) => link(address("offering", line.offering), text(line.security_name || line.security)) },
    { head: t("account"), cell: (line) => account(line, "investor") },
    { head: t("board.quantity"), cell: (line) => amount(line.quantity), number: true },
    { head: t("offering.funds"), cell: (line) => amount(line.funds, line.money), number: true },
    { head: t("stage.allotted"), cell: (line) => amount(line.allotted), number: true },
    { head: t("state"), cell: (line) => [stage(line.result), h("span", { class: "why" }, sentence(line.reason))] },
  ],
}), { wide: true });

async function allOfferings() {
  const [offerings, own] = await Promise.all([pages("views/offerings"), ownBusiness()]);
  const list = offerings.rows.length || offerings.more ? offeringTable(offerings, { showsSecurity: true }) : empty(t("offering.none"));
  return {
    title: t("menu.offerings"),
    body: [heading("", t("menu.offerings")), h("div", { class: "sections" }, block("", list, { wide: true }), subscriptionBlock(own.subscriptions))],
  };
}

export default async function ({ page, id }) {
  if (page === "offerings") return allOfferings();
  const line = await get("views/offering", { offering: id });
  const campaign = line.is_campaign && await get("views/campaign", { campaign: id });
  const own = await ownBusiness(line.offering);
  const others = own.parties.filter(([party]) => party !== line.by);
  const waits = await Promise.all(others.map(([party]) => line.status === "open" && waitForBroker(party, line.offering)));
  const investors = others.filter((_, place) => !waits[place]);
  const money = (label, value) => [label, number(value), line.money];
  return {
    title: `${kindOf(line)} ${line.registration}`,
    body: [
      heading(kindOf(line), text(line.registration), stage(line.status), sentence(line.reason)),
      line.status === "open" && keyNotice(),
      figures([
        money(t("offering.raised"), line.raised),
        ...(campaign
          ? [money(t("stage.released"), campaign.released), money(t("offering.unreleased"), campaign.unreleased), money(t("offering.repaid"), campaign.repaid)]
          : [[t("offering.sold"), number(line.sold)], [t("offering.demand"), number(line.demand)], [t("offering.subscribers"), number(line.subscribers)]]),
      ]),
      h("div", { class: "sections" },
        mayAnswer() && line.status === "open" && investors.length > 0 && block(t("act.subscribe"), subscribeForm(line, investors), { wide: true }),
        waits.filter(Boolean).map(({ task }) => block(t("task.ask_broker"), h("p", {}, sentence(task.sentence)), { wide: true })),
        subscriptionBlock(own.subscriptions),
        block(t("terms"), record([[t("issuer"), account(line, "by")], ...offeringTerms(line), [t("offering.withdraw_until"), minute(line.withdraw_until_at)]])),
        block(t("offering.conditions"), record([
          [t("book.lot"), amount(line.lot)],
          [t("offering.cap"), `${line.cap_percent} %`],
          [t("offering.required"), text(line.required.join(", "))],
          [t("offering.insiders"), line.insiders.length ? accounts(line, "insiders") : null],
          [t("offering.witness"), line.witness && account(line, "witness")],
          [t("offering.high_rate"), line.high_rate],
          [t("offering.prospectus"), line.prospectus && short(line.prospectus)],
          ...(campaign ? [
            [t("offering.lead"), campaign.lead && account(campaign, "lead")],
            [t("offering.upfront"), `${campaign.upfront_percent} %`],
            [t("vote.quorum"), `${campaign.quorum_percent} %`],
            [t("offering.to_stop"), amount(campaign.stake_to_stop, line.money)],
          ] : []),
          [t("identifier"), h("code", {}, line.offering)],
        ])),
        campaign && block(t("offering.milestones"), milestoneTable(campaign), { wide: true }),
        campaign && campaign.reports.length > 0 && block(t("offering.reports"), reportTable(campaign), { wide: true })),
    ],
  };
}

const milestoneTable = ({ milestones, offering }) =>
  table({
    caption: t("offering.milestones"),
    rows: milestones,
    columns: [
      { head: t("offering.milestone"), cell: (line) => [`${line.number}. `, text(line.title)] },
      { head: t("share"), cell: (line) => `${line.percent} %`, number: true },
      { head: t("offering.payout"), cell: (line) => line.payout && amount(line.payout, offering.money), number: true },
      { head: t("until"), cell: (line) => minute(line.due_at) },
      { head: t("state"), cell: (line) => stage(line.status) },
    ],
  });

const stakes = (report, side, money) => [amount(report[`stake_${side}`], money), h("span", { class: "why" }, t("offering.voters", { count: number(report[`voters_${side}`]) }))];

const reportTable = ({ reports, offering }) =>
  table({
    caption: t("offering.reports"),
    rows: reports,
    columns: [
      { head: t("offering.milestone"), cell: (line) => String(line.milestone) },
      { head: t("document"), cell: (line) => short(line.document) },
      { head: t("answer.for"), cell: (line) => stakes(line, "for", offering.money), number: true },
      { head: t("answer.against"), cell: (line) => stakes(line, "against", offering.money), number: true },
      { head: t("offering.closes"), cell: (line) => minute(line.ends_at) },
      { head: t("state"), cell: (line) => stage(line.status) },
    ],
  });

const offeringTable = ({ rows, more }, { showsSecurity = false } = {}) =>
  table({
    caption: t("offering.all"),
    saves: true,
    rows: rows.toSorted((one, other) => other.opened_at.localeCompare(one.opened_at)),
    more,
    columns: [
      { head: t("offering.registration"), cell: offeringLink },
      ...(showsSecurity ? [{ head: t("board.security"), cell: (line) => text(line.security_name || line.security) }] : []),
      { head: t("kind"), cell: kindOf },
      { head: t("board.quantity"), cell: (line) => amount(line.quantity), number: true },
      { head: t("board.price"), cell: price, number: true },
      { head: t("offering.raised"), cell: (line) => amount(line.raised), number: true },
      { head: t("offering.closes"), cell: (line) => minute(line.closes_at) },
      { head: t("state"), cell: (line) => stage(line.status) },
    ],
  });

export async function instrumentBlocks(name) {
  const offerings = await pages("views/offerings", { security: name });
  return [(offerings.rows.length > 0 || offerings.more) && [t("offering.all"), offeringTable(offerings)]];
}

export function decisionForms({ task: { what, account: investor, reference }, offering, campaign }) {
  if (what === "subscribe") return subscribeForm(offering, [[investor]]);
  if (offering) return answerForm("withdraw_subscription", [], () => [investor, { investor, offering: reference }]);
  const verdicts = choiceField("verdict", t("vote.choice"), Object.keys(VERDICTS).map((each) => [each, said("answer", each)]));
  return [
    answerForm("vote_in_campaign", verdicts, ({ verdict }) =>
      [investor, { investor, campaign: reference, verdict: VERDICTS[verdict], report: verdict === "stop" ? "" : campaign.reports.at(-1).document }]),
    investor !== campaign.lead && answerForm("leave_campaign", [], () => [investor, { investor, campaign: reference, keep: false }]),
  ];
}

export function decisionSubject({ offering, campaign }) {
  if (offering) return [[t("offering.registration"), offeringLink(offering)], ...offeringTerms(offering)];
  const [report, { money }] = [campaign.reports.at(-1), campaign.offering];
  const milestone = campaign.milestones[report.milestone - 1];
  return [
    [t("offering.campaign"), offeringLink(campaign.offering)],
    [t("offering.milestone"), [`${milestone.number}. `, text(milestone.title)]],
    [t("offering.payout"), amount(milestone.payout, money)],
    [t("answer.for"), stakes(report, "for", money)],
    [t("answer.against"), stakes(report, "against", money)],
  ];
}
