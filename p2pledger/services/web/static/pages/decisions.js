// An investor's open decisions: the terms and the deadline of each, what silence means, and the commands that answer it.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, link, sentence, text } from "../links.js";
import { block, empty, following, heading, mark, record } from "../parts.js";
import { amount, duration, said, t, time } from "../words.js";
import { grantTerms } from "./company.js";
import { offeringLink, offeringTerms, stakes } from "./offering.js";
import { reorganisationLink, reorganisationTerms, saleLink, saleTerms, voteLink, voteTerms } from "./shareholders.js";

const URGENT_MS = 86_400_000;

export default async function ({ id, parameters, signal }) {
  const path = `parties/${part(id)}`;
  const load = () => get(`${path}/decisions`, { after: parameters.get("after") });
  const [party, first] = await Promise.all([get(path), load()]);
  const name = party.name || id;
  const view = ({ lines, time: now, next }) => [
    lines.length > 0 && h("p", { class: "why how" }, t("decision.how")),
    lines.length ? h("div", { class: "sections" }, lines.map((line) => decision(line, now, party))) : block("", empty(t("decision.none"))),
    next && h("p", {}, link(address("decisions", id, { after: new URL(next, location.href).searchParams.get("after") }), t("table.more"))),
  ];
  return {
    title: `${t("decision.all")} ${name}`,
    body: [
      heading(t("decision.all"), text(name), h("div", { class: "choices" }, link(address("member", id), t("desk")))),
      following(signal, load, view, first),
    ],
  };
}

function subject({ sale, offering, campaign, vote, reorganisation, grant }) {
  if (sale) return [[t("kind"), saleLink(sale)], ...saleTerms(sale)];
  if (offering) return [[t("offering.registration"), offeringLink(offering)], ...offeringTerms(offering)];
  if (vote) return [[t("vote.question"), voteLink(vote)], ...voteTerms(vote)];
  if (reorganisation) return [[t("kind"), reorganisationLink(reorganisation)], ...reorganisationTerms(reorganisation)];
  if (grant) return [[t("cap.grant"), text(grant.label)], ...grantTerms(grant)];
  if (!campaign) return [];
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

function decision(line, now, party) {
  const { task, answers } = line;
  const left = Date.parse(task.deadline_at) - Date.parse(now);
  return block([said("task", task.what), " ", mark(left < URGENT_MS ? "warn" : "wait", t("time_left", { time: duration(Math.max(left, 0)) }))], [
    h("p", { class: "why" }, sentence(task.sentence)),
    h("div", { class: "decision" },
      record([
        [t("until"), time(task.deadline_at)],
        [t("account"), task.account === party.account ? null : account(task)],
        ...subject(line),
        [t("decision.silence"), said("silence", task.what)],
      ]),
      h("div", {}, answers.map(answer))),
  ], { wide: true });
}

function answer({ choice, command }) {
  const code = h("code", {}, command.split(" ").map((word, place) => [place > 0 && " ", word.startsWith("--") ? h("span", {}, word) : word]));
  const copy = async ({ currentTarget: button }) => {
    getSelection().selectAllChildren(code); // Without HTTPS there is no clipboard, and the reader copies the selection.
    await navigator.clipboard?.writeText(command).then(() => { button.textContent = t("decision.copied"); }, () => {});
  };
  return h("div", { class: "command" }, h("strong", {}, said("answer", choice)), h("button", { type: "button", class: "screen", onclick: copy }, t("decision.copy")), code);
}
