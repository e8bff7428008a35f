// An instrument in a register: who holds it and how much of it in few hands, what it pays, and what lies on it. First of
// all instruments and monies.

import { get, part } from "../api.js";
import { h } from "../dom.js";
import { EXTENSIONS, scriptOf } from "../extensions.js";
import { account, asset, link, sentence, short, text } from "../links.js";
import { address } from "../address.js";
import { block, empty, failure, figures, heading, mark, pages, record, section, table } from "../parts.js";
import { shares } from "../plots.js";
import { orderState } from "../states.js";
import { amount, minus, number, said, t, time } from "../words.js";
import { orderScope } from "./orders.js";
import { reorganisationLink } from "./reorganisations.js";

export default async function ({ page, id }) {
  return page === "instruments" || !id ? all() : one(id);
}

async function all() {
  const [{ rows, more }, pools] = await Promise.all([pages("instruments", { limit: 200 }), pages("views/pools", {}, "pools")]);
  return {
    title: t("menu.instruments"),
    body: [
      heading("", t("menu.instruments")),
      block("", table({
        caption: t("menu.instruments"),
        saves: true,
        rows,
        more,
        columns: [
          { head: t("asset"), cell: (line) => asset(line.asset), by: (line) => line.asset },
          { head: t("name"), cell: (line) => text(line.name), by: (line) => line.name },
          { head: t("kind"), cell: (line) => said("kind", line.kind), by: (line) => line.kind },
          { head: t("issuer"), cell: (line) => account(line, "issuer"), by: (line) => line.issuer_name ?? "" },
          { head: t("outstanding"), cell: (line) => amount(line.outstanding), by: (line) => line.outstanding, number: true },
          { head: t("state"), cell: (line) => instrumentState(line), by: (line) => statesOf(line).join() },
        ],
      })),
      pools.rows.length > 0 && block(t("confidential.all"), poolTable(pools)),
    ],
  };
}

const poolState = (status) => mark(status === "open" ? "good" : "plain", said("confidential", status));

const poolTable = ({ rows, more }) =>
  table({
    caption: t("confidential.all"),
    rows,
    more,
    columns: [
      { head: t("asset"), cell: (line) => asset(line.asset), by: (line) => line.asset },
      { head: t("confidential.keeper"), cell: (line) => account(line, "keeper"), by: (line) => line.keeper_name ?? "" },
      { head: t("confidential.regulator"), cell: (line) => account(line, "regulator"), by: (line) => line.regulator_name ?? "" },
      { head: t("confidential.units"), cell: (line) => amount(line.units), by: (line) => line.units, number: true },
      { head: t("confidential.notes"), cell: (line) => number(line.notes), by: (line) => line.notes, number: true },
      { head: t("confidential.income"), cell: (line) => line.income.map((each) => h("div", {}, amount(each.left), " ", asset(each.money))), number: true },
      { head: t("state"), cell: (line) => poolState(line.status), by: (line) => line.status },
    ],
  });

/** The block of an asset's confidential pool, if it has one. The list is asked, because a missing pool would be an error. */
async function pool(name) {
  let listed = await pages("views/pools", {}, "pools");
  while (listed.more && !listed.rows.some((line) => line.asset === name)) listed = await listed.more();
  const rows = listed.rows.filter((line) => line.asset === name);
  return rows.length > 0 && block(t("confidential.one"), [poolTable({ rows }), h("p", { class: "why" }, t("confidential.hidden"))], { wide: true });
}

/** The block of a base money's RSCoin notes, if it has any. */
async function notes(name) {
  if (!(await pages("views/rscoin_monies")).rows.some((line) => line.asset === name)) return null;
  const scheme = await get("views/rscoin", { asset: name });
  const rows = scheme.named.map((line, seat) => ({ ...line, ...scheme.mintettes[seat], shard: Math.floor(seat / 4) }));
  return block(t("rscoin.title"), [
    record([
      [t("rscoin.period"), number(scheme.period)],
      [t("rscoin.opened"), time(scheme.opened_at)],
      [t("rscoin.total"), amount(scheme.total)],
      [t("rscoin.waiting"), number(scheme.entries - scheme.included)],
      [t("rscoin.reserve"), amount(scheme.reserve)],
      [t("rscoin.ends"), scheme.ends_at ? time(scheme.ends_at) : null],
    ]),
    table({
      caption: t("rscoin.title"),
      rows,
      columns: [
        { head: t("rscoin.mintette"), cell: (line) => short(line.key) },
        { head: t("rscoin.shard"), cell: (line) => (line.host ? number(line.shard) : "–"), number: true },
        { head: t("rscoin.address"), cell: (line) => (line.host ? text(`${line.host}:${line.port}`) : "–") },
        { head: t("rscoin.offence"), cell: (line) => (line.offence ? mark("bad", said("rscoin", line.offence)) : "–") },
      ],
    }),
  ], { wide: true });
}

/** An instrument is active only while nothing stops it. */
function statesOf(line) {
  const stops = [line.is_quarantined && "quarantined", line.is_frozen && "frozen", line.status !== "active" && line.status].filter(Boolean);
  return stops.length ? stops : ["active"];
}

const instrumentState = (line) => statesOf(line).map((state) => [mark(state === "active" ? "good" : "warn", said("instrument", state)), " "]);

async function one(name) {
  const { instrument, description, face_value: faceValue, at } = await get(`instruments/${part(name)}`);
  const [{ company, blocks }, pooled, bearer, largest, holders, actions, orders] = await Promise.all([
    instrument.kind === "security" ? services(name) : {},
    pool(name).catch((error) => block("", failure(error), { wide: true })),
    instrument.kind === "money" && notes(name).catch((error) => block("", failure(error), { wide: true })),
    section(t("concentration"), () => get(`instruments/${part(name)}/concentration`), concentration),
    section(t("instrument.register"), () => pages(`instruments/${part(name)}/holders`, { limit: 50 }), register, { wide: true }),
    section(t("instrument.actions"), () => get("views/actions", { asset: name }), actionTable, { wide: true }),
    section(t("menu.orders"), () => get("orders"), (answer) => orderTable(answer.lines.filter((each) => covers(each, name))), { wide: true }),
  ]);
  const about = description ?? {};
  return {
    title: `${instrument.asset} ${instrument.name}`,
    body: [
      heading(instrument.asset, text(instrument.name), instrumentState(instrument), h("small", {}, t("as_of"), " ", time(at.time)),
        instrument.kind === "security" && h("div", { class: "choices" }, company && link(address("company", company), t("cap")), link(address("trades", instrument.asset), t("menu.trades")), link(address("books", instrument.asset), t("menu.books")))),
      figures([
        [t("outstanding"), number(instrument.outstanding)],
        [t("issued"), number(instrument.issued)],
        [t("redeemed"), number(instrument.redeemed)],
      ]),
      h("div", { class: "sections" },
        largest,
        block(t("instrument.description"), record([
          [t("kind"), said("kind", instrument.kind)],
          [t("issuer"), account(instrument, "issuer")],
          [t("nature"), about.nature && said("nature", about.nature)],
          ["CFI", about.cfi],
          [t("ticker"), text(about.ticker ?? "")],
          [t("venue"), about.mic],
          [t("currency"), about.currency],
          [t("instrument.face_value"), faceValue],
          [t("issue_day"), about.issue_day],
          [t("maturity_day"), about.maturity_day],
          [t("law"), text(about.governing_law ?? "")],
          [t("decimals"), String(instrument.decimals)],
        ])),
        holders,
        pooled,
        bearer,
        blocks,
        actions,
        orders),
    ],
  };
}

/** The company of a share, and a block for each of the issuer's services that the security uses. */
async function services(name) {
  const wide = (title, body) => block(title, body, { wide: true });
  try {
    const terms = get(`instruments/${part(name)}/share-terms`);
    const blocksOf = async (extension) => (await scriptOf(extension)).instrumentBlocks?.(name, terms) ?? [];
    const [{ company }, ...blocks] = await Promise.all([terms, ...EXTENSIONS.map(blocksOf)]);
    return { company, blocks: blocks.flat().map((each) => each && wide(...each)) };
  } catch (error) {
    return { blocks: wide("", failure(error)) };
  }
}

const held = (line) => Number(line.free) + Number(line.locked);
const percent = (share) => `${(share * 100).toFixed(share < 0.1 ? 2 : 1)} %`;

function concentration({ largest, holders, held: whole, herfindahl, is_whole }) {
  if (!largest.length) return empty(t("instrument.no_holders"));
  const share = (line) => held(line) / Number(whole);
  const top = percent(largest.reduce((sum, line) => sum + share(line), 0));
  return [
    !is_whole && h("p", { class: "notice" }, t("concentration.part", { count: number(holders) })),
    shares(t("concentration"), largest.map((line) => ({ name: account(line), share: share(line), note: percent(share(line)) }))),
    h("p", { class: "why" }, t("concentration.note", { count: largest.length, of: number(holders), share: top, index: number(Math.round(10_000 * herfindahl)) })),
  ];
}

const register = ({ rows, more, answer }) =>
  rows.length ? table({
    caption: t("instrument.register"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("holder"), cell: (line) => account(line), by: (line) => line.account_name ?? line.account },
      { head: t("bucket.free"), cell: (line) => amount(minus(line.free, line.frozen)), by: (line) => minus(line.free, line.frozen), number: true },
      { head: t("frozen"), cell: (line) => amount(line.frozen), by: (line) => line.frozen, number: true },
      { head: t("set_aside"), cell: (line) => amount(line.locked), by: (line) => line.locked, number: true },
      { head: t("share"), cell: (line) => percent(held(line) / (Number(answer.outstanding) || 1)), by: held, number: true },
    ],
  }) : empty(t("instrument.no_holders"));

const REORGANISATIONS = new Set(["split", "stock_dividend", "spin_off", "merger", "partial_call", "tender", "conversion", "exercise"]);

const actionTable = ({ lines }) =>
  lines.length ? table({
    caption: t("instrument.actions"),
    rows: lines,
    columns: [
      { head: t("kind"), cell: (line) => (REORGANISATIONS.has(line.kind) ? reorganisationLink(line) : said("action", line.kind)), by: (line) => line.kind },
      { head: t("record_day"), cell: (line) => line.record_day, by: (line) => line.record_day },
      { head: t("pays_on"), cell: (line) => time(line.pay_at, { seconds: false }), by: (line) => line.pay_at },
      { head: t("pays"), cell: (line) => !Number(line.amount) ? null : [amount(line.amount, line.money), " ", t("per", { count: number(line.per) }), line.rate && ` × ${line.rate}`] },
      { head: t("state"), cell: (line) => [REORGANISATIONS.has(line.kind) && line.status === "paid" ? said("stage", "done") : said("action", line.status), h("span", { class: "why" }, sentence(line.next))] },
    ],
  }) : empty(t("instrument.no_actions"));

/** Whether an order names an asset, or is a market stop in force. */
const covers = ({ line }, name) => line.asset === name || (line.status === "standing" && line.power === "freeze" && !line.asset && !line.party && !line.account);

const orderTable = (lines) =>
  lines.length ? table({
    caption: t("menu.orders"),
    rows: lines,
    columns: [
      { head: t("order"), cell: ({ line }) => link(address("order", line.id), said("power", line.power)) },
      { head: t("over"), cell: orderScope },
      { head: t("authority"), cell: ({ line }) => account(line, "authority") },
      { head: t("state"), cell: ({ line }) => orderState(line.status) },
    ],
  }) : empty(t("instrument.no_orders"));
