// Programs: the list, and one of them with its state, calls and source.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, block as blockLink, link, short, text, visible } from "../links.js";
import { block, empty, following, heading, mark, pages, record, section, table } from "../parts.js";
import { number, t, time } from "../words.js";

export default async function ({ page, id, signal }) {
  return page === "programs" || !id ? all(id, signal) : one(id, signal);
}

const state = (line) =>
  line.heir ? mark("plain", t("program.finished")) : line.wake_up[0]?.failures ? mark("bad", t("program.failing")) : mark("good", t("program.active"));
const deployer = (line) => [account(line, "party"), line.is_deployer_expelled && h("div", {}, mark("bad", t("program.expelled")))];
const wakes = (line) => (line.wake_up.length ? time(line.wake_up[0].due_at) : null);
const code = (written) => h("code", { dir: "ltr" }, visible(written));

const programTable = ({ rows, more }) =>
  rows.length || more ? table({
    caption: t("menu.programs"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("program"), cell: (line) => [link(address("program", line.program), text(line.name)), h("span", { class: "why" }, short(line.program))], by: (line) => line.name },
      { head: t("program.deployer"), cell: (line) => deployer(line), by: (line) => line.party_name ?? "" },
      { head: t("program.deployed"), cell: (line) => time(line.deployed_at), by: (line) => line.deployed_at },
      { head: t("program.wakes"), cell: wakes, by: (line) => line.wake_up[0]?.due_at ?? "9" },
      { head: t("state"), cell: state, by: (line) => line.status },
    ],
  }) : empty(t("program.none"), h("code", {}, "p2pledger program new"));

async function all(party, signal) {
  const listed = await section("", () => pages("views/programs", { party }), programTable, { wide: true, live: signal });
  return { title: t("menu.programs"), body: [heading(text(party), t("menu.programs")), h("div", { class: "sections" }, listed)] };
}

const called = (line) => (line.kind === "call" ? code(line.call) : line.kind === "deploy" ? t("program.deployment") : t("program.wake_up"));

const callTable = ({ rows, more }) =>
  table({
    caption: t("program.calls"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("program.time"), cell: (line) => (line.transaction ? link(address("transaction", line.transaction), time(line.time)) : blockLink(line.height, time(line.time))) },
      { head: t("program.caller"), cell: (line) => (line.caller ? account(line, "caller") : line.kind === "wake_up" && t("program.ledger")) },
      { head: t("program.call"), cell: called },
      { head: t("program.gas"), cell: (line) => number(line.gas_used), number: true },
      {
        head: t("program.outcome"),
        cell: (line) => line.failure
          ? [mark("bad", line.line ? t("program.failed_at", { line: line.line }) : t("program.failed")), h("div", {}, code(line.failure))]
          : [mark("good", t("program.succeeded")), line.result ? h("div", {}, code(`→ ${line.result}`)) : null, line.events.map((each) => h("div", {}, code(each)))],
      },
    ],
  });

async function one(id, signal) {
  const load = () => get(`programs/${part(id)}`);
  // The height of an active program's state is that of the answer, and no change.
  const steady = async () => load().then((found) => ({ ...found, state_height: found.line.heir && found.state_height }));
  const answer = await steady();
  const calls = await section(t("program.calls"), () => pages(`programs/${part(id)}/calls`), callTable, { wide: true, live: signal });
  return { title: answer.line.name, body: [following(signal, steady, view, answer), h("div", { class: "sections" }, calls, source(answer))] };
}

const view = ({ line, state: getters, state_height, functions }) => [
  heading(t("program"), text(line.name), state(line)),
  h("div", { class: "sections" },
    block(t("program.about"), record([
      [t("program.deployer"), deployer(line)],
      [t("program.deployed"), blockLink(line.deployed_height, time(line.deployed_at))],
      [t("program.wakes"), wakes(line)],
      [t("program.failing"), line.wake_up[0]?.failure ? code(line.wake_up[0].failure) : null],
      [t("program.heir"), line.heir ? account(line, "heir") : null],
      [t("program.account"), link(address("member", line.program), t("program.holdings"))],
      [t("program.storage"), line.heir ? null : t("program.slots", { used: number(line.used_slots), all: number(line.slots) })],
      [t("program.compiler"), text(line.compiler)],
      [t("program.functions"), functions.length ? functions.map((each) => h("div", {}, code(each))) : null],
      [t("identifier"), h("code", {}, line.program)],
    ])),
    block(t("program.state"), getters.length ? [
      line.heir && h("p", { class: "why" }, t("program.last_state", { height: number(state_height) })),
      record(getters.map((each) => [code(each.name), code(each.value)])),
    ] : empty(t("program.no_state")))),
];

const source = ({ line, source: written }) =>
  block(t("program.source"), written ? [
    h("p", { class: "why" }, t("program.unverified"), " ", h("code", {}, `p2pledger program verify ${line.program.slice(0, 16)}`)),
    h("ol", { class: "source", dir: "ltr" }, written.replace(/\n$/, "").split(/\r?\n/).map((each) => h("li", {}, code(each.replaceAll("\t", "    "))))),
  ] : empty(t("program.no_source")), { wide: true });
