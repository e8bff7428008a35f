// One settlement instruction: its way from entry to final, what is in its way, and what can be done about it.

import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, block as blockLink, instruction, link, namedAsset, partyLabel, text } from "../links.js";
import { address, here } from "../address.js";
import { block, empty, following, heading, mark, record, table, timeline } from "../parts.js";
import { lookUp } from "../signing/lookup.js";
import { instructionState, isOpen, needsSomebody, tradeState } from "../states.js";
import { blockSteps, timed } from "../steps.js";
import { amount, number, said, t, time } from "../words.js";

const OPEN_PIECES = new Set(["pending", "failing"]);

export default async function ({ id, parameters, signal }) {
  const firm = { account: parameters.get("account") ?? "" };
  const answer = await get(`instructions/${part(id)}`, firm);
  const { line } = answer.instruction.told;
  const other = answer.trade?.counterparty;
  const mayReadOther = Boolean((await lookUp("accounts", [other])).get(other)?.policy);
  const show = (found) => view(found, mayReadOther);
  return {
    title: t("instruction.title", { reference: nameOf(line, answer.trade) }),
    body: isOpen(line) || answer.trade?.pieces.some((each) => OPEN_PIECES.has(each.status)) ? following(signal, () => get(`instructions/${line.id}`, firm), show, answer) : show(answer),
  };
}

/** A whole trade goes by the firm's own reference, and a part or an allocation by its name. */
const nameOf = (line, trade) => ([trade?.trade, trade?.side].includes(line.id) && trade.own_reference) || line.reference || line.id.slice(0, 12);

function view({ instruction: { told, why, sides, short }, forecast, steps: reached, block_steps, retired, place_of_trade: place, charges, trade }, mayReadOther) {
  const { line } = told;
  const charged = charges ? [...charges.own, ...charges.added] : [];
  // An instruction that allocations or novated sides have replaced is cancelled, but its trade is not.
  const standsForTrade = line.processing === "cancelled" && trade && [line.id, told.pair].includes(trade.trade);
  return [
    heading(t("instruction"), text(nameOf(line, trade)), standsForTrade ? tradeState(trade.status) : instructionState(line)),
    retired && h("p", { class: "prose" }, t("instruction.retired"), " ", link(address("record", line.id), t("record"))),
    h("div", { class: "sections" },
      needsSomebody(line) && obstacle(told, why, sides, short),
      block(t("instruction.way"), [timeline(steps(told, reached, why)), block_steps.length > 0 && [h("h3", {}, t("instruction.block")), blockSteps(block_steps)]]),
      block(t("instruction.agreed"), record([
        [t("by"), account(line, "by")],
        [t("counterparty"), account(line, "counterparty")],
        [t("trade_day"), told.trade_day],
        [t("settle_day"), line.settle_day],
        [t("calendar"), text(told.calendar)],
        [t("origin"), said("origin", told.origin)],
        [t("place"), placeOfTrade(place)],
        [t("identifier"), h("code", {}, line.id)],
        [t("forecast"), forecast && (forecast.code === 0 ? mark("good", t("forecast.settles")) : mark("warn", t("forecast.fails")))],
        [t("pair"), told.pair && instruction(told.pair, t("pair.link"))],
        [t("stopped_by"), told.stopped_by.length ? told.stopped_by.map((order) => [link(address("order", order), t("order")), " "]) : null],
      ])),
      trade && block(t("firm_trade"), firmTrade(trade, mayReadOther), { wide: true }),
      block(t("instruction.legs"), legs(told.legs, t("instruction.legs")), { wide: true }),
      charged.length > 0 && block(t("instruction.charges"), legs(charged, t("instruction.charges")), { wide: true }),
      block(t("instruction.participants"), participants(told.participants, sides), { wide: true })),
  ];
}

/** The whole trade as one firm sees it, over all its parts, allocations and novated sides. */
function firmTrade(trade, mayReadOther) {
  const lines = ["deliveries", "price", "charges"].flatMap((kind) => trade[kind].map((line) => ({ ...line, kind })));
  return [
    record([
      [t("firm_trade.for"), [account(trade), mayReadOther && [" · ", link(here({ account: trade.counterparty }), t("firm_trade.other"))]]],
      [t("firm_trade.own_reference"), trade.own_reference && text(trade.own_reference)],
      [t("review.reference"), trade.common_reference && text(trade.common_reference)],
      [t("counterparty"), trade.counterparty && account(trade, "counterparty")],
      [t("state"), tradeState(trade.status)],
    ]),
    lines.length > 0 && table({
      caption: t("firm_trade"),
      rows: lines,
      columns: [
        { head: t("firm_trade.line"), cell: (line) => said("firm_trade_kind", line.kind) },
        { head: t("giver"), cell: (line) => account(line, "giver") },
        { head: t("taker"), cell: (line) => account(line, "taker") },
        { head: t("asset"), cell: (line) => namedAsset(line) },
        { head: t("firm_trade.agreed"), cell: (line) => amount(line.agreed), number: true },
        { head: t("state.settled"), cell: (line) => (line.settled === null ? "–" : amount(line.settled)), number: true },
        { head: t("firm_trade.open"), cell: (line) => amount(line.open), number: true },
      ],
    }),
    trade.pieces.some((piece) => piece.kind !== "whole") && table({
      caption: t("firm_trade.pieces"),
      rows: trade.pieces,
      columns: [
        { head: t("instruction"), cell: (piece) => instruction(piece.id, `${said("firm_trade_kind", piece.kind)} ${piece.number || ""}`.trim()) },
        { head: t("account"), cell: (piece) => account(piece) },
        { head: t("trade.quantity"), cell: (piece) => piece.deliveries.map((line) => h("div", {}, amount(line.agreed))), number: true },
        { head: t("state"), cell: (piece) => tradeState(piece.status) },
      ],
    }),
    trade.piece_count > trade.pieces.length && h("p", { class: "why" }, t("firm_trade.more", { shown: number(trade.pieces.length), count: number(trade.piece_count) })),
  ];
}

function placeOfTrade(place) {
  const where = place.venue ? account(place, "venue") : place.otc ? t("place.otc") : null;
  if (!place.status) return where;
  return [where, " ", mark(place.status === "linked_to_pair" ? "good" : "wait", said("place", place.status)), " ", place.trade && instruction(place.trade, place.trade.slice(0, 12))];
}

/** What is in the way, who lacks how much, and what each side can do. */
function obstacle({ line }, why, sides, short) {
  const codes = [...new Set([line.code, ...sides.map((side) => side.code)])].filter(Boolean);
  return h("section", { class: `notice ${line.settlement === "failing" ? "bad" : ""}`, "aria-label": t("instruction.obstacle") },
    h("h2", {}, t("instruction.obstacle")),
    line.code && h("p", {}, h("code", {}, line.code), " ", said("code", line.code)),
    why && h("p", {}, text(why)),
    short.map((lack) => h("p", {}, account(lack), ": ", t("lacks", { needed: number(lack.needed), free: number(lack.free), asset: lack.asset }))),
    !short.length && line.rule && h("p", {}, t("rule"), ": ", text(line.rule)),
    codes.slice(0, 1).map((code) => h("p", {}, h("strong", {}, t("what_next")), " ", said("next", code))));
}

function steps({ line, participants, expires_at }, moments, why) {
  const moment = Object.fromEntries(moments.map((each) => [each.name, each]));
  const open = isOpen(line);
  const step = (name, reached, { note = null, stuck = false } = {}) => ({
    name: name === "final" ? t("state.settled") : t(`step.${name}`),
    state: reached ? "done" : stuck ? "failed" : "open",
    time: moment[name]?.height ? [timed(moment[name].time, moments[moments.indexOf(moment[name]) - 1]?.time), " · ", blockLink(moment[name].height, t("block.title", { height: number(moment[name].height) }))] : null,
    note,
  });
  const isMatched = line.matching === "matched";
  const isLocked = moment.irrevocable?.height > 0;
  const isFinal = moment.final?.height > 0;
  const waiting = participants.filter((each) => !each.affirmed).map((each) => each.account_label ?? partyLabel(each.name)).join(", ");
  // An instruction's next task is an attempt to settle it, or else its expiry.
  const attemptsAt = isMatched && (isLocked || !expires_at || line.due_at < expires_at) && line.due_at;
  const expiresAt = open && !isLocked && (expires_at ?? (!isMatched && line.due_at));
  const last = isOpen(line) || isFinal
    ? step("final", isFinal, {
      stuck: line.settlement === "failing" && isLocked,
      note: !isFinal && attemptsAt && [line.settlement === "failing" ? t("instruction.next_attempt") : t("due"), " ", time(attemptsAt)],
    })
    : { ...(line.rule.startsWith("replaced by") ? { name: t("state.replaced"), state: "done" } : { name: said("state", line.processing), state: "failed" }), note: text(why || said("code", line.code)) };
  return [
    step("entry", true),
    step("matched", isMatched, { stuck: open && !isMatched && line.code !== "CMIS", note: isMatched ? null : waiting && t("waits_for", { who: waiting }) }),
    step("irrevocable", isLocked, { stuck: isMatched && !isLocked && needsSomebody(line), note: expiresAt && [t("expires"), " ", time(expiresAt)] }),
    last,
  ];
}

const legs = (lines, caption) =>
  lines.length ? table({
    caption,
    rows: lines,
    columns: [
      { head: t("giver"), cell: (leg) => account(leg, "giver") },
      { head: t("taker"), cell: (leg) => account(leg, "taker") },
      { head: t("amount"), cell: (leg) => amount(leg.amount), number: true },
      { head: t("asset"), cell: (leg) => namedAsset(leg) },
    ],
  }) : empty(t("instruction.no_legs"));

function participants(lines, sides) {
  const code = Object.fromEntries(sides.map((side) => [side.account, side.code]));
  return table({
    caption: t("instruction.participants"),
    rows: lines,
    columns: [
      { head: t("party"), cell: (each) => account(each) },
      { head: t("affirmed"), cell: (each) => (each.affirmed ? mark("good", t("yes")) : mark("wait", t("not_yet"))) },
      { head: t("holds_back"), cell: (each) => (each.holds ? mark("warn", t("yes")) : t("no")) },
      { head: t("wants_to_cancel"), cell: (each) => (each.wants_to_cancel ? mark("warn", t("yes")) : t("no")) },
      { head: t("reads"), cell: (each) => code[each.account] && [h("code", {}, code[each.account]), " ", said("code", code[each.account])] },
    ],
  });
}
