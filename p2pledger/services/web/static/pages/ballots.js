// A holders' vote: its terms and its count.

import { address } from "../address.js";
import { Problem, get } from "../api.js";
import { h } from "../dom.js";
import { account, asset, link, namedAsset, short, text } from "../links.js";
import { allPages, block, empty, pages, table } from "../parts.js";
import { shares } from "../plots.js";
import { answerForm, choiceField, numberField } from "../signing/answer.js";
import { unitsOf } from "../signing/operations.js";
import { stage } from "../states.js";
import { number, said, t } from "../words.js";
import { listed, minute, termsPage } from "./terms.js";

/** A candidate's name is the issuer's text. */
const choiceOf = (line, choice) => (line.seats ? text(choice) : said("answer", choice));
const voteState = (line) => stage(line.result || line.status);
const threshold = (written) => written.replace(/^(at least|more than) (.*)/, (_, how, value) => (how === "at least" ? t("vote.at_least", { value }) : t("vote.more_than", { value })));

const voteLink = (line) => link(address("vote", line.vote), text(line.question));

const voteTerms = (line) => [
  [t("cap.classes"), listed(line.classes.map((each) => namedAsset(each)))],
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

const voteTable = ({ rows, more }) =>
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

export default async ({ id }) => termsPage(id, vote(await get("views/vote", { vote: id })));

export const decisionSubject = (line) => [[t("vote.question"), voteLink(line.vote)], [t("issuer"), account(line.vote, "by")], ...voteTerms(line.vote)];

/** Returns a form for each holding that the task's account votes, as its holder or its proxy. */
export async function decisionForms({ task, vote: line }, party) {
  const { rows } = await allPages("views/voting_rights", { vote: line.vote, party: task.account });
  return rows.filter((right) => [right.holder, right.proxy].includes(task.account) && [null, "", "custodian"].includes(right.cast_as)).map((right) => [
    h("p", {}, account(right, "holder"), " · ", asset(right.asset), " · ", t("vote.available", { votes: number(right.available) })),
    ballotForm(line, right, right.holder === task.account ? party : task.account), // Its broker may have the account's keys.
  ]);
}

function ballotForm(line, right, by) {
  const fields = line.seats
    ? line.choices.map((choice, place) => numberField(`votes${place}`, text(choice)))
    : choiceField("choice", t("vote.choice"), line.choices.map((choice) => [choice, said("answer", choice)]));
  const cumulated = (values) => {
    const given = line.choices.map((choice, place) => [choice, unitsOf(values[`votes${place}`] || "0", right.decimals)]).filter(([, votes]) => votes);
    if (!given.length) throw new Problem({ code: "empty_ballot", detail: "" }); // It would withdraw the ballot.
    return { choices: given.map(([choice]) => choice), votes: given.map(([, votes]) => votes) };
  };
  return answerForm("cast_ballot", fields, (values) => [by, {
    by, vote: line.vote, asset: right.asset, holder: right.holder, omnibus: right.omnibus ?? "",
    ...(line.seats ? cumulated(values) : { choices: [values.choice], votes: [] }),
  }]);
}

export async function instrumentBlocks(name) {
  const votes = await pages("views/votes", { asset: name });
  return [votes.rows.length > 0 && [t("vote.all"), voteTable(votes)]];
}
