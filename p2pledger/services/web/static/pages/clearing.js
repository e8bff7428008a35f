// Netting and credit: the markets and all limits; of one market its cycles, nets, members and losses.

import { address } from "../address.js";
import { get } from "../api.js";
import { account, accounts, link, namedAsset, text } from "../links.js";
import { block, empty, heading, mark, pages, section, sortedBy, table } from "../parts.js";
import { number, said, t, time } from "../words.js";

export default async function ({ id, parameters }) {
  return id ? market(id, parameters.get("cycle")) : all();
}

const who = (head, field) => ({ head, cell: (line) => account(line, field), by: (line) => line[`${field}_name`] ?? "" });
const what = () => ({ head: t("asset"), cell: (line) => namedAsset(line), by: (line) => line.asset });
const numbers = (...fields) => fields.map((field) => ({ head: t(`clearing.${field}`), cell: (line) => number(line[field]), by: (line) => Number(line[field]), number: true }));
const list = (caption, { rows, more }, columns) => (rows.length ? table({ caption, rows, more, columns }) : empty(t("clearing.none")));
const given = (title, rows, columns) => block(title, list(title, { rows }, columns));
const loaded = (title, path, parameters, columns) => section(title, () => pages(path, parameters), (page) => list(title, { ...page, rows: sortedBy(page.rows, (line) => line.account_name ?? line.creditor_name ?? line.market) }, columns));

async function all() {
  const parts = await Promise.all([
    loaded(t("clearing.markets"), "markets", {}, [
      { head: t("clearing.market"), cell: (line) => link(address("clearing", line.market), text(line.market)) },
      { head: t("kind"), cell: (line) => said("netting", line.mode) },
      ...numbers("closed_cycles"),
      { head: t("attention.default"), cell: (line) => (line.defaults.length ? accounts(line, "defaults") : null) },
    ]),
    loaded(t("clearing.limits"), "views/limits", {}, [
      who(t("account"), "account"),
      who(t("clearing.grantor"), "grantor"),
      { head: t("kind"), cell: (line) => [said("limit", line.kind), line.is_active ? "" : ` (${t("clearing.ended")})`], by: (line) => line.kind },
      what(),
      ...numbers("limit", "used", "peak", "freed"),
    ]),
  ]);
  return { title: t("menu.clearing"), body: [heading("", t("menu.clearing")), ...parts] };
}

async function market(name, chosen) {
  const [{ market: known, mode, cycles, members }, { lines }] = await Promise.all([get("views/netting", { market: name }), get("markets")]);
  const { defaults = [], defaults_names: names = [] } = lines.find((line) => line.market === known) ?? {};
  const cycle = chosen ?? (cycles.find((line) => line.closed_at) ?? cycles[0])?.number;
  const parts = await Promise.all([
    ...defaults.map((member, at) =>
      loaded(t("clearing.losses", { who: names[at] || member.slice(0, 12) }), "views/losses", { market: name, member }, [
        who(t("clearing.creditor"), "creditor"),
        ...numbers("claim", "recovered", "loss", "owes"),
      ])),
    given(t("clearing.cycles"), cycles, [
      { head: t("clearing.cycle"), cell: (line) => link(address("clearing", name, { cycle: line.number }), String(line.number)) },
      { head: t("clearing.closes"), cell: (line) => time(line.closing_at, { seconds: false }) },
      { head: t("state"), cell: (line) => mark(line.closed_at ? "good" : "wait", said("cycle", ["open", "closed"].includes(line.phase) ? line.phase : "closing")) },
      // A cycle counts its instructions when it closes.
      ...numbers("entered", "settled", "removed").map((column) => ({ ...column, cell: (line) => (line.phase === "open" ? "–" : column.cell(line)) })),
    ]),
    cycle && loaded(t("clearing.nets", { cycle }), "views/cycle_nets", { market: name, cycle }, [
      who(t("account"), "account"),
      what(),
      ...numbers("gives", "takes"),
      { head: t("clearing.net"), cell: (line) => number(net(line)), by: (line) => Number(net(line)), number: true },
    ]),
    given(t("clearing.members"), members.sort((one, other) => (one.account_name ?? "").localeCompare(other.account_name ?? "")), [
      who(t("account"), "account"),
      { head: t("state"), cell: (line) => (line.is_in_default ? mark("bad", t("clearing.in_default")) : mark("good", t("clearing.active"))), by: (line) => line.is_in_default },
      ...numbers("cap", "cover", "owes"),
    ]),
  ]);
  return { title: name, body: [heading(`${t("clearing.market")} · ${said("netting", mode)}`, text(name)), ...parts] };
}

/** What a line takes less what it gives, exactly. */
function net({ gives, takes, decimals }) {
  const units = BigInt(takes.replace(".", "")) - BigInt(gives.replace(".", ""));
  const digits = String(units < 0 ? -units : units).padStart(decimals + 1, "0");
  return (units < 0 ? "-" : "") + (decimals ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits);
}
