// Links to other ledgers, the open trades across them, and one such trade.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, link, short, text } from "../links.js";
import { block, empty, following, heading, mark, pages, record, section, table } from "../parts.js";
import { amount, number, said, t, time } from "../words.js";

export default async function ({ id, signal }) {
  return id ? one(id, signal) : all(signal);
}

const KINDS = { live: "good", settled: "good", lapsed: "bad", frozen: "bad" };
const state = (status) => mark(KINDS[status] ?? "plain", said("cross", status));
const legs = (trade) =>
  trade.legs.map((leg) => h("div", {}, account(leg, "deliverer"), " → ", account(leg, "receiver"), " ", amount(leg.amount, leg.asset)));

const linkTable = ({ rows }) =>
  rows.length ? table({
    caption: t("links.title"),
    rows,
    columns: [
      { head: t("links.ledger"), cell: (line) => [text(line.name), h("span", { class: "why" }, short(line.ledger))], by: (line) => line.name },
      { head: t("state"), cell: (line) => state(line.status), by: (line) => line.status },
      { head: t("links.trusted"), cell: (line) => time(line.trusted_until_at) },
      { head: t("links.height"), cell: (line) => number(line.height), number: true },
      { head: t("links.validators"), cell: (line) => text(line.validators.map((each) => each.name).join(", ")) },
      { head: t("links.open"), cell: (line) => `${number(line.open)} / ${number(line.max_open)}`, number: true },
      { head: t("links.caps"), cell: (line) => line.assets.map((each) => h("div", {}, amount(each.earmarked ?? "–"), " / ", amount(each.cap, each.asset))) },
    ],
  }) : empty(t("links.none"), h("code", {}, "p2pledger link propose"));

const tradeTable = ({ rows, more }) =>
  rows.length || more ? table({
    caption: t("links.open"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("links.trade"), cell: (line) => link(address("links", line.trade), short(line.trade)) },
      { head: t("links.legs"), cell: legs },
      { head: t("links.deadline"), cell: (line) => time(line.deadline_at), by: (line) => line.deadline_at },
      { head: t("links.waits"), cell: (line) => text(line.waits_for) },
    ],
  }) : empty(t("links.no_trades"));

async function all(signal) {
  const options = { wide: true, live: signal };
  const sections = await Promise.all([
    section(t("links.title"), () => pages("views/ledger_links"), linkTable, options),
    section(t("links.open"), () => pages("views/cross_trades"), tradeTable, options),
  ]);
  return {
    title: t("menu.links"),
    body: [heading(null, t("menu.links")), h("p", { class: "why" }, t("links.note")), h("div", { class: "sections" }, sections)],
  };
}

async function one(trade, signal) {
  const load = () => get("views/cross_trade", { trade });
  return { title: t("links.trade"), body: [following(signal, load, view, await load())] };
}

const view = (trade) => [
  heading(t("links.trade"), short(trade.trade), state(trade.status), trade.is_forced && mark("bad", t("links.forced")), link(address("links"), t("links.all"))),
  h("div", { class: "sections" },
    block(t("links.trade"), record([
      [t("links.waits"), text(trade.waits_for)],
      [t("links.legs"), trade.legs.length ? legs(trade) : null],
      [t("links.deadline"), time(trade.deadline_at)],
      [t("links.earmarked"), trade.earmarked_at ? time(trade.earmarked_at) : null],
      [t("links.finished"), trade.finished_at ? time(trade.finished_at) : null],
      [t("identifier"), h("code", {}, trade.trade)],
    ])),
    trade.ledgers.length ? block(t("links.votes"), record(
      trade.ledgers.map((each) => [text(each.name) ?? t("links.this"), each.vote ? state(each.vote) : t("links.unproved")]),
    )) : null),
];
