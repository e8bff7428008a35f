// The network's own application: its calls, queries, versions, methods, newest events and waiting wake-ups.

import { address, here } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { block as blockLink, link, short, text } from "../links.js";
import { acting, block, empty, heading, pages, record, section, table } from "../parts.js";
import { number, t, time } from "../words.js";
import { callPages, callTable, code, folded } from "./calls.js";

const signature = ({ name, parameters }) => `${name}(${parameters.map((each) => `${each.name}: ${each.type}`).join(", ")})`;

const eventTable = ({ rows }) =>
  rows.length ? table({
    caption: t("application.events"),
    rows: rows.toReversed(),
    columns: [
      { head: t("application.number"), cell: (line) => number(line.number), number: true },
      { head: t("program.time"), cell: (line) => (line.transaction ? link(address("transaction", line.transaction), time(line.time)) : blockLink(line.height, time(line.time))) },
      { head: t("application.event"), cell: (line) => code(`${line.name}(${line.text})`) },
    ],
  }) : empty(t("application.no_events"));

const wakeUpTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("application.wake_ups"),
    rows,
    more,
    columns: [
      { head: t("application.number"), cell: (line) => (line.number ? number(line.number) : null), number: true },
      { head: t("program.time"), cell: (line) => (line.number ? time(line.time) : null) },
      { head: t("application.call"), cell: (line) => code(`${line.method}(${line.text})`) },
    ],
  }) : empty(t("application.no_wake_ups"));

/** The types whose values are strings in JSON, and so are typed without quotes. */
const AS_TEXT = /^(str|bytes|Account|Decimal|date|datetime|UUID|Literal\['.*\])( \| None)?$/;

/** A form's arguments as JSON. Numbers stay as they were typed, since a double would round large ones. */
function argumentsOf(parameters, form) {
  const given = parameters.map((each) => [each, new FormData(form).get(each.name)]).filter(([each, typed]) => typed !== "" || each.is_required);
  const json = ({ type }, typed) => (typed === "" && type.endsWith("| None") ? "null" : !AS_TEXT.test(type) && isJson(typed) ? typed : JSON.stringify(typed));
  return `{${given.map(([each, typed]) => `${JSON.stringify(each.name)}:${json(each, typed)}`).join(",")}}`;
}

function isJson(typed) {
  try {
    JSON.parse(typed);
    return true;
  } catch {
    return false;
  }
}

function queryForm({ name, parameters, summary }) {
  const result = h("div", { role: "status" });
  const run = acting(result, async (form) => {
    const answer = await get(`application/queries/${part(name)}`, { arguments: argumentsOf(parameters, form) });
    return h("p", {}, folded(answer.text), h("span", { class: "why" }, t("block"), " ", blockLink(answer.at.height)));
  });
  const submit = (event) => {
    event.preventDefault();
    run(event);
  };
  return h("details", { "data-query": name }, h("summary", {}, code(name), " ", text(summary)),
    h("form", { class: "fields", onsubmit: submit },
      parameters.map((each) => h("label", {}, code(`${each.name}: ${each.type}`),
        h("input", { name: each.name, autocomplete: "off", spellcheck: "false", placeholder: each.is_required ? null : t("application.optional") }))),
      h("button", {}, t("application.run")),
      result));
}

const methodChoices = (methods, chosen) =>
  h("nav", { class: "choices", "aria-label": t("application.methods") },
    ["", ...methods.map((each) => each.name)].map((name) =>
      h("a", { href: here({ method: name }), "aria-current": name === chosen && "true" }, name ? code(name) : t("application.all_calls"))));

function versionRecord([answer, status]) {
  const listed = (label, items) => (items.length ? [[t(label), code(items.join(", "))]] : []);
  return record([
    ...answer.versions.map((each) => [number(each.version), [code(each.name), " ", short(each.digest), " ", t("block"), " ", blockLink(each.height)]]),
    ...(status.digest ? [[t("application.upgrade"), [short(status.digest), " ", t(`application.phase.${status.phase}`), " ", text(status.reason)]]] : []),
    ...listed("application.python", status.pythons.at(-1).versions),
    ...listed("application.modules", status.modules),
    ...listed("application.libraries", status.libraries),
    [t("program.account"), link(address("member", answer.account), t("program.holdings"))],
  ]);
}

export default async function ({ parameters, signal }) {
  const title = t("menu.application");
  const answer = await get("application").catch((error) => (error.code === "no_application" ? null : Promise.reject(error)));
  if (!answer) return { title, body: [heading("", title), empty(t("application.none"), h("code", {}, "p2pledger docs start/applications"))] };
  const versions = await section(t("application.versions"), () => Promise.all([get("application"), get("views/application_status")]), versionRecord, { live: signal });
  const ofKind = (kind) => answer.methods.filter((each) => each.kind === kind);
  const method = parameters.get("method") ?? "";
  const calls = await section(t("application.calls"), () => callPages(method), (page) => [methodChoices(ofKind("transaction"), method), callTable(page)], { wide: true, live: signal });
  const events = await section(t("application.events"), () => pages("application/events"), eventTable, { wide: true, live: signal });
  const wakeUps = await section(t("application.wake_ups"), () => pages("application/wake-ups"), wakeUpTable, { wide: true, live: signal });
  return {
    title,
    body: [
      heading(title, text(answer.versions.at(-1).name),
        h("div", { class: "choices" }, link(address("store"), t("application.store")), link(address("member", answer.account), t("application.account")))),
      h("div", { class: "sections" },
        calls,
        ofKind("query").length > 0 && block(t("application.queries"), [h("p", { class: "why" }, t("application.query_help")), ofKind("query").map(queryForm)], { wide: true }),
        block(t("application.methods"), record(answer.methods.map((each) => [code(`@${each.kind}`), [code(signature(each)), h("span", { class: "why" }, text(each.summary))]]))),
        versions,
        events,
        wakeUps),
    ],
  };
}
