// The network's own application: its versions, methods, newest events and waiting wake-ups.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { block as blockLink, link, short, text } from "../links.js";
import { block, empty, heading, pages, record, section, table } from "../parts.js";
import { number, t, time } from "../words.js";
import { visible } from "./transaction.js";

const code = (written) => h("code", { dir: "ltr" }, visible(written));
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

export default async function ({ signal }) {
  const title = t("menu.application");
  const answer = await get("application").catch((error) => (error.code === "no_application" ? null : Promise.reject(error)));
  if (!answer) return { title, body: [heading("", title), empty(t("application.none"), h("code", {}, "p2pledger docs start/applications"))] };
  const status = await get("views/application_status");
  const listed = (label, items) => (items.length ? [[t(label), code(items.join(", "))]] : []);
  const events = await section(t("application.events"), () => pages("application/events"), eventTable, { wide: true, live: signal });
  const wakeUps = await section(t("application.wake_ups"), () => pages("application/wake-ups"), wakeUpTable, { wide: true, live: signal });
  return {
    title,
    body: [
      heading(title, text(answer.versions.at(-1).name)),
      h("div", { class: "sections" },
        block(t("application.methods"), record(answer.methods.map((each) => [code(signature(each)), [code(`@${each.kind}`), " ", text(each.summary)]]))),
        block(t("application.versions"), record([
          ...answer.versions.map((each) => [number(each.version), [code(each.name), " ", short(each.digest), " ", t("block"), " ", blockLink(each.height)]]),
          ...(status.digest ? [[t("application.upgrade"), [short(status.digest), " ", t(`application.phase.${status.phase}`), " ", text(status.reason)]]] : []),
          ...listed("application.python", status.pythons.at(-1).versions),
          ...listed("application.modules", status.modules),
          ...listed("application.libraries", status.libraries),
          [t("program.account"), link(address("member", answer.account), t("program.holdings"))],
        ])),
        events,
        wakeUps),
    ],
  };
}
