// The network: who keeps the ledger, since which epoch, and by which constants.

import { at } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, text } from "../links.js";
import { block, figures, following, heading, mark, record, section, table } from "../parts.js";
import { links } from "../plots.js";
import { duration, number, said, t, time } from "../words.js";

export default async function ({ signal }) {
  const load = () => Promise.all([get("status"), get("network")]);
  const answer = await load();
  const live = (view) => following(signal, load, view, answer);
  const validators = await section(t("validators"), () => get("validators"), sets, { wide: true, live: signal });
  const nodes = await section(t("activity"), () => get("validators/activity"), activity, { wide: true, live: signal });
  const present = !at() && await section(t("speed"), () => get("validators/health"), speed, { wide: true, live: signal });
  return {
    title: t("menu.network"),
    body: [
      heading(t("network"), text(answer[0].network)),
      live(summary),
      h("div", { class: "sections" },
        nodes,
        present,
        validators,
        block(t("registers"), live(registers)),
        block(t("network.identity"), live(identity)),
        block("", live(parameters), { wide: true })),
    ],
  };
}

const summary = ([status, network]) => figures([
  [t("height"), number(at() ? status.at.height : status.final_height)],
  [t("engine"), said("engine", status.engine), said("profile", status.profile)],
  [t("rules_version"), network.rules_version],
]);

const registers = ([, network]) => table({
  caption: t("registers"),
  rows: network.registers,
  columns: [
    { head: t("register"), cell: (line) => h("code", {}, line.code), by: (line) => line.code },
    { head: t("kept_by"), cell: (line) => account(line, "depository"), by: (line) => line.depository_name ?? "" },
    { head: t("name"), cell: (line) => text(line.title), by: (line) => line.title },
  ],
});

const identity = ([status, network]) => record([
  [t("proof.genesis"), h("code", {}, status.genesis_hash)],
  [t("network.id"), h("code", {}, network.network_id)],
  [t("network.began"), time(network.began_at)],
  [t("network.readers"), status.is_closed ? t("network.closed") : t("network.open")],
  [t("network.node"), text(status.node)],
  [t("version"), status.version],
]);

const parameters = ([, network]) =>
  h("details", {}, h("summary", {}, t("network.parameters")),
    record(Object.entries(network.parameters).map(([name, value]) => [said("parameter", name), number(value)])));

function activity({ node, blocks, finalisations, lines }) {
  const delay = (line, field) => (line.delay && line.name !== node ? duration(1000 * line.delay[field]) : null);
  return [
    h("div", { class: "pair" },
      links(t("activity"), node, lines.filter((line) => line.name !== node).map((line) => ({ name: line.name, label: delay(line, "median_s") }))),
      h("div", {}, table({
        caption: t("activity"),
        rows: lines,
        columns: [
          { head: t("name"), cell: (line) => text(line.name) },
          { head: t("activity.proposed"), cell: (line) => number(line.proposed), number: true },
          { head: t("votes"), cell: (line) => (finalisations ? `${line.signed} / ${finalisations}` : "–"), number: true },
          { head: t("activity.median"), cell: (line) => delay(line, "median_s") ?? "–", number: true },
          { head: t("activity.p90"), cell: (line) => delay(line, "p90_s") ?? "–", number: true },
        ],
      }))),
    h("p", { class: "why" }, t("activity.note", { count: number(blocks), node }), " ", finalisations > 0 && t("votes.note")),
  ];
}

function speed({ node, unheard, latencies, performance }) {
  const micros = (value) => (value < 10_000 ? t("duration.ms", { count: +(value / 1000).toFixed(2) }) : duration(value / 1000));
  const column = (head, field, show) => ({ head, cell: (line) => (line[field] == null ? "–" : show(line[field])), number: true });
  const state = (line) => {
    if (unheard.includes(line.name)) return mark("bad", t("speed.unheard"));
    if (line.skipped_as) return mark("warn", said("skipped", line.skipped_as));
    return line.missed_turns == null ? "–" : mark("good", t("speed.leading"));
  };
  return [
    table({
      caption: t("speed"),
      rows: performance,
      columns: [
        { head: t("name"), cell: (line) => text(line.name) },
        column(t("speed.round_trip"), "round_trip_us", micros),
        column(t("speed.lag"), "lag_blocks", number),
        column(t("speed.missed"), "missed_turns", number),
        { head: t("state"), cell: state },
      ],
    }),
    latencies.length > 0 && table({
      caption: t("speed.stage"),
      rows: latencies,
      columns: [
        { head: t("speed.stage"), cell: (line) => said("latency", line.stage) },
        column(t("speed.median"), "median_us", micros),
        column(t("speed.p99"), "p99_us", micros),
      ],
    }),
    h("p", { class: "why" }, t("speed.note", { node })),
  ];
}

const sets = ({ epoch, epoch_blocks, sets: all }) => [
  h("p", { class: "why" }, t("validators.epoch", { epoch: number(epoch), blocks: number(epoch_blocks) })),
  [...all].reverse().map((set) => [
    all.length > 1 && h("h3", {}, t("validators.from", { epoch: number(set.epoch) })),
    table({
      caption: t("validators"),
      rows: set.seats,
      columns: [
        { head: t("name"), cell: (seat) => text(seat.name), by: (seat) => seat.name },
        { head: t("weight"), cell: (seat) => number(seat.weight), by: (seat) => seat.weight, number: true },
        { head: t("key"), cell: (seat) => h("code", {}, seat.key) },
        { head: t("state"), cell: (seat) => (seat.is_guilty ? mark("bad", t("validators.guilty")) : mark("good", t("validators.good"))), by: (seat) => String(seat.is_guilty) },
      ],
    }),
    h("p", { class: "why" }, t("validators.quorum", { quorum: number(set.quorum), total: number(set.total_weight) })),
  ]),
];
