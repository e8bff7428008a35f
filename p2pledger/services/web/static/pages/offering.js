// An offering or a crowdfunding campaign: its terms, its results, and a campaign's milestones and votes.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, asset, link, sentence, short, text } from "../links.js";
import { block, figures, heading, pages, record, table } from "../parts.js";
import { stage } from "../states.js";
import { amount, number, said, t, time } from "../words.js";

const kindOf = (line) => (line.is_campaign ? t("offering.campaign") : t("offering"));
const minute = (moment) => time(moment, { seconds: false });
const price = (line) => [amount(line.final_price || line.price), !line.final_price && line.max_price && [" – ", amount(line.max_price)], " ", h("span", { class: "unit" }, line.money)];

const offeringLink = (line) => link(address("offering", line.offering), text(line.registration));

const offeringTerms = (line) => [
  [t("board.security"), asset(line.security)],
  [t("board.quantity"), amount(line.quantity)],
  [t("board.price"), price(line)],
  [t("offering.method"), said("allotment", line.method)],
  [t("offering.target"), line.target && amount(line.target, line.money)],
  [t("offering.demand"), amount(line.demand)],
  [t("offering.closes"), minute(line.closes_at)],
];

export default async function ({ id }) {
  const line = await get("views/offering", { offering: id });
  const campaign = line.is_campaign && await get("views/campaign", { campaign: id });
  const money = (label, value) => [label, number(value), line.money];
  return {
    title: `${kindOf(line)} ${line.registration}`,
    body: [
      heading(kindOf(line), text(line.registration), stage(line.status), sentence(line.reason)),
      figures([
        money(t("offering.raised"), line.raised),
        ...(campaign
          ? [money(t("stage.released"), campaign.released), money(t("offering.unreleased"), campaign.unreleased), money(t("offering.repaid"), campaign.repaid)]
          : [[t("offering.sold"), number(line.sold)], [t("offering.demand"), number(line.demand)], [t("offering.subscribers"), number(line.subscribers)]]),
      ]),
      h("div", { class: "sections" },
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

const offeringTable = ({ rows, more }) =>
  table({
    caption: t("offering.all"),
    rows: rows.toSorted((one, other) => other.opened_at.localeCompare(one.opened_at)),
    more,
    columns: [
      { head: t("offering.registration"), cell: offeringLink },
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
