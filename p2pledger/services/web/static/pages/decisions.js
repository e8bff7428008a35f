// An investor's open decisions: the terms and the deadline of each, what silence means, and the forms and commands that answer it.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h, show } from "../dom.js";
import { EXTENSIONS, deciding, scriptOf } from "../extensions.js";
import { account, link, sentence, text } from "../links.js";
import { block, empty, failure, following, heading, mark, record } from "../parts.js";
import { keyNotice, mayAnswer } from "../signing/answer.js";
import { duration, said, t, time } from "../words.js";

const URGENT_MS = 86_400_000;

export default async function ({ id, parameters, signal }) {
  const path = `parties/${part(id)}`;
  const load = () => get(`${path}/decisions`, { after: parameters.get("after") });
  const [party, first, ...scripts] = await Promise.all([get(path), load(), ...EXTENSIONS.map(scriptOf)]);
  const script = (line) => scripts[EXTENSIONS.indexOf(deciding(line.task))];
  const hasForms = (line) => mayAnswer() && line.answers.length > 0 && script(line).decisionForms;
  const controls = (line) => (hasForms(line) ? forms(script(line), line, party.account) : line.answers.map(answer));
  const name = party.account_label || party.name || id;
  const view = ({ lines, time: now, next }) => [
    lines.some((line) => line.answers.length > 0 && !hasForms(line)) && h("p", { class: "why how" }, t("decision.how")),
    lines.length ? h("div", { class: "sections" }, lines.map((line) => decision(line, script(line).decisionSubject(line), controls(line), now, party))) : block("", empty(t("decision.none"))),
    next && h("p", {}, link(address("decisions", id, { after: new URL(next, location.href).searchParams.get("after") }), t("table.more"))),
  ];
  return {
    title: `${t("decision.all")} ${name}`,
    body: [
      heading(t("decision.all"), text(name), h("div", { class: "choices" }, link(address("member", id), t("desk")))),
      keyNotice(),
      following(signal, load, view, first),
    ],
  };
}

function forms(script, line, party) {
  const place = h("div", {});
  Promise.resolve(script.decisionForms(line, party)).catch(failure).then((found) => show(place, found));
  return place;
}

function decision({ task }, subject, controls, now, party) {
  const left = Date.parse(task.deadline_at) - Date.parse(now);
  return block([said("task", task.what), " ", mark(left < URGENT_MS ? "warn" : "wait", t("time_left", { time: duration(Math.max(left, 0)) }))], [
    h("p", { class: "why" }, sentence(task.sentence)),
    h("div", { class: "decision" },
      record([
        [t("until"), time(task.deadline_at)],
        [t("account"), task.account === party.account ? null : account(task)],
        ...subject,
        [t("decision.silence"), said("silence", task.what)],
      ]),
      h("div", {}, controls)),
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
