// Governance proposals: the list, and one with its changes, votes and time lock.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, block as blockLink, link, text } from "../links.js";
import { block, empty, following, heading, mark, pages, record, section, table, timeline } from "../parts.js";
import { retiredNote } from "../retired.js";
import { duration, number, said, t, time } from "../words.js";
import { fieldsOf } from "./transaction.js";

export default async function ({ page, id, signal }) {
  return page === "proposals" || !id ? all(signal) : one(id, signal);
}

const STATES = { open: "wait", accepted: "warn", enacted: "good", failed: "bad" };
const state = (line) => mark(STATES[line.status] ?? "plain", said("proposal", line.status));
const proposer = (line) => account({ account: line.by, account_name: line.by });

const proposalTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("menu.proposals"),
    saves: true,
    rows: more ? rows : rows.toReversed(),
    more,
    columns: [
      { head: t("messages.number"), cell: (line) => number(line.number), by: (line) => line.number },
      { head: t("proposal"), cell: (line) => [link(address("proposal", line.number), text(line.title) ?? t("proposal")), line.is_decree && h("span", { class: "why" }, t("proposal.decree"))] },
      { head: t("draft.proposer"), cell: proposer, by: (line) => line.by },
      { head: t("proposal.deadline"), cell: (line) => time(line.deadline_at, { seconds: false }), by: (line) => line.deadline_at },
      { head: t("proposal.unlocked"), cell: (line) => time(line.unlocked_at, { seconds: false }), by: (line) => line.unlocked_at },
      { head: t("state"), cell: state, by: (line) => line.status },
    ],
  }) : empty(t("proposal.none"));

async function all(signal) {
  const list = await section("", () => pages("proposals"), proposalTable, { live: signal });
  return { title: t("menu.proposals"), body: [heading("", t("menu.proposals")), await retiredNote(), list] };
}

async function one(id, signal) {
  const load = () => get(`proposals/${part(id)}`);
  const answer = await load();
  return { title: `${t("proposal")} ${answer.proposal.number}`, body: following(signal, load, view, answer) };
}

function view({ proposal: line, options, rules, voters, preferences, winner }) {
  const isRanked = options.length > 2;
  const option = (place) => (isRanked && place ? text(options[place].name) : t(place ? "proposal.for" : isRanked ? "proposal.no_change" : "proposal.against"));
  const vote = ({ ranking }) =>
    !ranking ? mark("wait", t("proposal.not_voted")) : !ranking.length ? mark("plain", t("proposal.abstained"))
      : isRanked ? ranking.map((place, rank) => [rank > 0 && " > ", option(place)]) : mark(ranking[0] ? "good" : "bad", option(ranking[0]));
  const seats = (those) => number(those.reduce((sum, voter) => sum + voter.seats, 0));
  return [
    heading(`${line.is_decree ? t("proposal.decree") : t("proposal")} ${line.number}`, text(line.title), state(line)),
    h("div", { class: "sections" },
      block(t("proposal.progress"), timeline(steps(line))),
      options.slice(1).map(({ changes }, place) =>
        block([isRanked ? option(place + 1) : t("proposal.changes"), isRanked && winner === place + 1 && [" ", mark("good", t("proposal.winner"))]],
          changes.map((change) => [h("h3", {}, said("operation", change.operation)), fieldsOf(change.fields)]))),
      voters.length > 0 && block(t("votes"), [
        table({
          caption: t("votes"),
          rows: voters,
          columns: [
            { head: t("party"), cell: (voter) => account(voter), by: (voter) => voter.name },
            { head: t("proposal.seats"), cell: (voter) => number(voter.seats), by: (voter) => voter.seats, number: true },
            rules.some((rule) => rule.method === "stake") && { head: t("proposal.stake"), cell: (voter) => number(voter.stake), number: true },
            { head: t("proposal.vote"), cell: vote },
          ].filter(Boolean),
        }),
        h("p", { class: "why" }, t("proposal.turnout", { count: seats(voters.filter((voter) => voter.ranking)), of: seats(voters) })),
      ]),
      rules.length > 0 && block(t("proposal.rules"), rules.map((rule) => [h("h3", {}, said("question", rule.question)), record([
        [t("proposal.method"), said("method", rule.method)],
        [t("proposal.threshold"), `> ${rule.threshold} %`],
        [t("proposal.quorum"), `> ${rule.quorum} %`],
        [t("proposal.time_lock"), rule.time_lock_s ? duration(1000 * rule.time_lock_s) : t("clearing.none")],
        [t("proposal.default"), t(rule.default === "accept" ? "proposal.accepted" : "proposal.rejected")],
      ])])),
      isRanked && block(t("proposal.preferences"), table({
        caption: t("proposal.preferences"),
        rows: preferences.map((row, place) => ({ row, place })),
        columns: [
          { head: t("proposal.option"), cell: ({ place }) => option(place) },
          ...options.map(({ name }, other) => ({ head: other ? name : t("proposal.no_change"), cell: ({ row, place }) => (place === other ? "–" : number(row[other])), number: true })),
        ],
      }), { wide: true })),
  ];
}

function steps(line) {
  const height = (value) => value > 0 && blockLink(value, t("block.title", { height: number(value) }));
  const made = { name: t("proposal.made"), state: "done", time: height(line.made_height), note: proposer(line) };
  const vote = { name: t("proposal.voting"), state: line.status === "open" ? "open" : "done", time: height(line.decided_height), note: line.status === "open" && [t("proposal.deadline"), ": ", time(line.deadline_at)] };
  if (["rejected", "lapsed", "withdrawn"].includes(line.status)) return [made, { name: said("proposal", line.status), state: "failed", time: vote.time, note: text(line.why) }];
  const lock = {
    name: t("proposal.time_lock"),
    state: ["open", "accepted"].includes(line.status) ? "open" : "done",
    note: [line.unlocked_at && [t("proposal.unlocked"), ": ", time(line.unlocked_at), " "], line.earliest_height > 0 && t("proposal.not_before", { height: number(line.earliest_height) })],
  };
  const end = line.status === "failed" ? { name: t("proposal.failed"), state: "failed", note: text(line.why) } : {
    name: t("proposal.enacted"),
    state: line.status === "enacted" ? "done" : "open",
    time: height(line.enacted_height),
    note: line.effective_height > 0 ? t("proposal.effective", { height: number(line.effective_height) }) : text(line.why),
  };
  return line.is_decree ? [made, end] : [made, vote, lock, end];
}
