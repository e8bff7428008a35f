// The exchange: all order books, one book with its depth and prices, and trading orders with their executions.

import { address, here } from "../address.js";
import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, asset, block as blockLink, link, reference, short, text } from "../links.js";
import { block, empty, figures, following, heading, mark, pages, record, section, table } from "../parts.js";
import { candles, depth } from "../plots.js";
import { amount, duration, number, said, t, time } from "../words.js";

const INTERVALS_S = [0, 60, 300, 3600, 86_400];

export default async function ({ page, id, parameters, signal }) {
  if (page === "trading_order") return tradingOrder(id);
  return page === "books" || !id ? all(id, signal) : one(id, parameters.get("interval_s") ?? "0", signal);
}

const price = (value) => (value ? number(value) : "–");
const bookLink = (line) => link(address("book", line.book), text(line.symbol));
const PHASES = { continuous: "good", batch: "good", call: "wait", locked_call: "wait" };
const phase = (line) => (line.is_halted ? mark("bad", t("book.halted")) : mark(PHASES[line.phase] ?? "plain", said("phase", line.phase)));
const side = (name) => h("span", { class: `side ${name}` }, said("side", name));
const figure = (head, value) => ({ head, cell: (line) => price(value(line)), by: (line) => value(line) || "0", number: true });

async function all(security, signal) {
  const view = ({ rows, more }) => (rows.length || more ? table({
    caption: t("menu.books"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("book.symbol"), cell: bookLink, by: (line) => line.symbol },
      { head: t("venue"), cell: (line) => account(line, "venue"), by: (line) => line.venue_name ?? "" },
      { head: t("asset"), cell: (line) => [asset(line.security), h("span", { class: "why" }, text(line.security_name ?? ""))], by: (line) => line.security },
      { head: t("book.phase"), cell: phase, by: (line) => line.phase },
      figure(t("book.bid"), (line) => line.ticker.best_bid),
      figure(t("book.ask"), (line) => line.ticker.best_ask),
      figure(t("book.last"), (line) => line.ticker.last_price),
      figure(t("book.volume"), (line) => line.ticker.volume),
      { head: t("book.turnover"), cell: (line) => amount(line.ticker.turnover, line.money), by: (line) => line.ticker.turnover, number: true },
    ],
  }) : empty(t("book.none")));
  return {
    title: t("menu.books"),
    body: [
      heading(text(security), t("menu.books"), security && link(address("books"), t("board.all"))),
      await section("", () => pages("books", { security }), view, { live: signal }),
    ],
  };
}

async function one(name, interval_s, signal) {
  const load = () => get(`books/${part(name)}`, { levels: 100 });
  const answer = await load();
  const { line } = answer;
  const [chart, trades] = await Promise.all([
    section(t("book.prices"), () => get(`books/${line.book}/bars`, { interval_s, limit: 90 }), prices(interval_s), { wide: true, live: signal }),
    section(t("book.recent"), () => pages(`books/${line.book}/trades`, { limit: 15 }), tradeTable, { live: signal }),
  ]);
  const live = (view) => following(signal, load, view, answer);
  return {
    title: `${line.symbol}@${line.venue_name ?? ""}`,
    body: [
      heading([t("book"), " · ", account(line, "venue")], [text(line.symbol), " ", h("small", {}, text(line.security_name ?? ""))], live((each) => phase(each.line))),
      live(summary),
      h("div", { class: "sections" },
        chart,
        block(t("book.depth"), live(ladder)),
        trades,
        block(t("book.terms"), live(terms), { wide: true })),
    ],
  };
}

function summary({ line, indicative }) {
  const { ticker } = line;
  const change = ticker.last_price && line.reference_price && (100 * (ticker.last_price / line.reference_price - 1)).toFixed(2);
  return [
    line.is_halted && h("p", { class: "notice bad" }, t("book.halted_note"), line.halt_reason && [" ", t("book.halt_reason"), " ", text(line.halt_reason)]),
    figures([
      [t("book.last"), price(ticker.last_price), change && t("book.change", { change: `${change > 0 ? "+" : ""}${change}`, price: number(line.reference_price) })],
      indicative
        ? [t("book.indicative"), price(indicative.price), indicative.price ? auctionNote(indicative) : t("book.no_cross")]
        : [t("book.bid"), price(ticker.best_bid), `${t("book.ask")} ${price(ticker.best_ask)}`],
      [t("book.high"), price(ticker.high_price), `${t("book.low")} ${price(ticker.low_price)}`],
      [t("book.volume"), number(ticker.volume), t("book.trades", { count: number(ticker.trades) })],
      [t("book.turnover"), number(ticker.turnover), line.money],
    ]),
  ];
}

const auctionNote = ({ volume, surplus, surplus_side }) =>
  (surplus_side ? t("book.surplus", { volume: number(volume), side: said("side", surplus_side), surplus: number(surplus) }) : t("book.matched", { volume: number(volume) }));

function ladder({ bids, asks }) {
  if (!bids.length && !asks.length) return empty(t("book.no_orders"));
  const rows = Array.from({ length: Math.min(10, Math.max(bids.length, asks.length)) }, (_, place) => ({ buy: bids[place], sell: asks[place] }));
  const size = (name, head) => ({ head, number: true, cell: (row) => row[name] && [number(row[name].quantity), " ", h("small", { title: t("book.orders") }, `(${number(row[name].count)})`)] });
  const limit = (name, head) => ({ head, number: true, cell: (row) => row[name] && h("span", { class: `side ${name}` }, number(row[name].price)) });
  return [
    depth(t("book.cumulative"), bids, asks),
    table({
      caption: t("book.depth"),
      rows,
      columns: [size("buy", t("book.bid_size")), limit("buy", t("book.bid")), limit("sell", t("book.ask")), size("sell", t("book.ask_size"))],
    }),
  ];
}

const prices = (chosen) => ({ lines, interval_s, is_cut }) => {
  if (!lines.length) return empty(t("report.no_trades"));
  // The oldest bar of a page that was cut may lack trades.
  const bars = (is_cut && lines.length > 1 ? lines.slice(0, -1) : lines).toReversed().map((bar) => {
    const name = time(bar.time, { seconds: interval_s < 60 }).textContent;
    const values = Object.fromEntries(["open", "high", "low", "close", "volume"].map((field) => [field, number(bar[field])]));
    return { ...bar, name, label: `${name}\n${t("book.bar", values)}` };
  });
  return [
    h("nav", { class: "choices", "aria-label": t("book.interval") }, INTERVALS_S.map((each) =>
      h("a", { href: here({ interval_s: each || null }), "aria-current": String(each) === chosen && "true" }, each ? duration(1000 * each) : t("book.automatic")))),
    candles(t("book.chart", { interval: duration(1000 * interval_s) }), bars),
  ];
};

const tradeTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("book.recent"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("time"), cell: (line) => blockLink(line.height, time(line.time)) },
      { head: t("board.price"), cell: (line) => number(line.price), number: true },
      { head: t("board.quantity"), cell: (line) => number(line.quantity), number: true },
      { head: t("book.incoming"), cell: (line) => side(line.incoming) },
    ],
  }) : empty(t("report.no_trades"));

const terms = ({ line }) =>
  record([
    [t("asset"), [asset(line.security), " / ", asset(line.money)]],
    [t("book.tick"), line.tick],
    [t("book.lot"), number(line.lot)],
    [t("book.buy_lot"), line.buy_lot && number(line.buy_lot)],
    [t("book.quoted_per"), line.quoted_per > 1 ? number(line.quoted_per) : null],
    [t("book.reference_price"), line.reference_price && number(line.reference_price)],
    [t("book.limits"), line.price_limit && `${number(line.lowest)} – ${number(line.highest)} (± ${line.price_limit})`],
    [t("book.auction_rule"), said("auction", line.auction_rule)],
    [t("book.access"), line.members_only ? t("book.members_only") : t("board.everybody")],
    [t("book.timetable"), line.timetable.length ? [line.timetable.map((each) => h("div", {}, each.time, " ", said("phase", each.phase))), h("small", {}, text(line.calendar || "UTC"))] : null],
    [t("book.next_phase"), line.next_phase_at && time(line.next_phase_at)],
    [t("identifier"), h("code", {}, line.book)],
  ]);

// --- trading orders ----------------------------------------------------------------------------------------------------

const orderLink = (line) => reference("trading_order", line.order, line.reference ? text(line.reference) : null);
const STATES = { open: "wait", accepted: "wait", filled: "good", fill: "good" };
const state = (name) => mark(STATES[name] ?? "plain", said("execution", name));
const cause = (line) => line.reason && [said("reason", line.reason), line.rule && [": ", text(line.rule)]];

export const tradingOrderTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("book.open_orders"),
    rows,
    more,
    columns: [
      { head: t("trading_order"), cell: orderLink, by: (line) => line.reference },
      { head: t("book"), cell: bookLink, by: (line) => line.symbol },
      { head: t("board.side"), cell: (line) => side(line.side), by: (line) => line.side },
      figure(t("board.price"), (line) => line.price),
      figure(t("board.quantity"), (line) => line.quantity),
      figure(t("book.filled"), (line) => line.filled),
      { head: t("book.in_force"), cell: (line) => said("in_force", line.time_in_force), by: (line) => line.time_in_force },
      { head: t("book.entered"), cell: (line) => time(line.entered_at), by: (line) => line.entered_at },
    ],
  }) : empty(t("book.no_orders"));

export const executionTable = ({ rows, more }) =>
  table({
    caption: t("book.executions"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("kind"), cell: (line) => [state(line.kind), h("span", { class: "why" }, line.trade_id || cause(line))] },
      { head: t("trading_order"), cell: orderLink },
      { head: t("book"), cell: bookLink },
      { head: t("account"), cell: (line) => link(address("member", line.account), /^[0-9a-f]{64}$/.test(line.account) ? short(line.account) : text(line.account)) },
      { head: t("board.side"), cell: (line) => side(line.side) },
      figure(t("board.price"), (line) => (line.trade_id ? line.fill_price : line.price)),
      figure(t("board.quantity"), (line) => (line.trade_id ? line.fill_quantity : line.quantity)),
      figure(t("book.remaining"), (line) => line.remaining),
    ],
  });

async function tradingOrder(id) {
  const line = await get(`trading-orders/${part(id)}`);
  return {
    title: `${t("trading_order")} ${line.reference || id.slice(0, 12)}`,
    body: [
      heading(t("trading_order"), line.reference ? text(line.reference) : short(line.order), state(line.status), cause(line) && h("span", {}, cause(line))),
      block("", record([
        [t("book"), [bookLink(line), " · ", account(line, "venue")]],
        [t("account"), account(line)],
        [t("board.side"), side(line.side)],
        [t("board.price"), number(line.price)],
        [t("board.quantity"), amount(line.quantity, line.security)],
        [t("book.filled"), [number(line.filled), " · ", amount(line.value, line.money)]],
        [t("book.remaining"), number(line.remaining)],
        [t("book.in_force"), said("in_force", line.time_in_force)],
        [t("book.entered"), time(line.entered_at)],
        [t("board.expires"), line.expires_at && time(line.expires_at)],
        [t("book.ended"), line.finished_at && time(line.finished_at)],
        [t("book.replaces"), line.replaces && reference("trading_order", line.replaces)],
        [t("identifier"), h("code", {}, line.order)],
      ])),
    ],
  };
}
