// The settlement desk: a firm's open trades and approval requests by queue, with actions on the selected rows.

import { address, at, go, here } from "../address.js";
import { get, part, token } from "../api.js";
import { h, renew, show } from "../dom.js";
import { canSign, signer } from "../keys.js";
import { account, accounts, link, short, text, visible } from "../links.js";
import { keepFresh } from "../live.js";
import { acting, allPages, block, empty, failure, heading, inPages, keyChooser, mark, sortedBy, table } from "../parts.js";
import { Description } from "../signing/description.js";
import { lookUp } from "../signing/lookup.js";
import { encodeOperation, legsDigest, termsOf, withGuard, withPlace } from "../signing/operations.js";
import { labelsOf } from "../signing/replaced.js";
import { affirmingStep, askForBookings, editTerms, nameOf, review, signatures } from "../signing/review.js";
import { readRequest } from "../signing/sender.js";
import { priceOf, securityName, splitLegs } from "../signing/trades.js";
import { instructionState } from "../states.js";
import { amount, number, said, t, time } from "../words.js";
import { reason } from "./instructions.js";

const QUEUES = ["breaks", "affirm", "unmatched", "fails", "held", "cancellations", "approvals", "open"];
const MAX_TRADES = 2000;
/** The first rules version that guards amendments. */
const GUARDED_SINCE = 10;

/** Returns the correction of a row. The guard covers the terms that the clerk has seen, and so keeps a colleague's later change. */
function correction({ id, terms }, by, { reference, trade_day, settle_day, calendar, legs, labels }, rulesVersion) {
  const plain = encodeOperation("correct_instruction", { instruction: id, by, reference, trade_day, settle_day, calendar, legs });
  return rulesVersion >= GUARDED_SINCE ? withGuard(plain, termsOf(terms), labels) : plain;
}

const affirmation = (options) => ({ id, terms }, by) => encodeOperation("affirm", { instruction: id, account: by, legs: legsDigest(termsOf(terms)), ...options });
/** Action -> its operation for a trade and one of the firm's accounts. */
const OPERATIONS = {
  accept: null, // The node proposes the operations of these two.
  affirm_own: null,
  affirm: affirmation({}),
  affirm_separate: affirmation({ separate: true }),
  correct: (row, by, edited, rulesVersion) => withPlace(correction(row, by, edited, rulesVersion), edited.place),
  resend: (row, by, _, rulesVersion) => correction(row, by, termsOf(row.terms), rulesVersion),
  hold: ({ id }, party) => encodeOperation("set_hold", { instruction: id, party, on: true }),
  release: ({ id }, party) => encodeOperation("set_hold", { instruction: id, party, on: false }),
  cancel: ({ id }, by) => encodeOperation("cancel", { instruction: id, by }),
  withdraw: ({ id }, by) => encodeOperation("cancel", { instruction: id, by }),
  keep: ({ id }, by) => encodeOperation("keep_instruction", { instruction: id, by }),
};

const actorsOf = (row, action) => row.actions.filter((each) => each.action === action);

/** The ledger keeps the labels only of unchanged legs. Without them, a charge could become a part of the price. */
async function withLabels(edited, { terms }, assets) {
  const present = termsOf(terms).legs;
  if (edited.legs.every((leg, place) => leg.amount === present[place].amount)) return edited;
  const { labels, hasCharges } = await labelsOf(terms, assets);
  return hasCharges ? { ...edited, labels } : edited;
}

/** Returns the steps of an action on trades, or null if the clerk gives up. `refuse` gets each row that has none. */
async function stepsOf(action, party, rows, assets, refuse) {
  if (action === "affirm_own") return askForBookings(party, rows.map((row) => ({ terms: row.terms, account: actorsOf(row, action)[0].account })));
  const edited = action === "correct" ? await editTerms(rows.map((row) => row.terms)) : [];
  if (!edited) return null;
  const [steps, network] = [[], await get("network")];
  for (const [place, row] of rows.entries()) {
    const terms = edited[place] && await withLabels(edited[place], row, assets);
    for (const { account: own, signer: by } of actorsOf(row, action)) {
      if (action === "accept") await affirmingStep({ instruction: row.theirs.id, account: own, side: row.id }).then((step) => steps.push(step), (error) => refuse(row, error));
      else steps.push({ by, operations: [OPERATIONS[action](row, own, terms, network.rules_version)] });
    }
  }
  return steps;
}

async function act(action, party, rows, assets, refuse) {
  if (!(action in OPERATIONS)) return review(action, rows);
  const steps = await stepsOf(action, party, rows, assets, refuse);
  if (!steps?.length) return false;
  return review(action, [...Map.groupBy(steps, (step) => step.by)].map(([by, own]) => ({ by, steps: own.map((step, place) => ({ ...step, number: place + 1 })) })));
}

/** Reads all open trades at once, so that queues switch instantly. A firm with too many gets the start of one queue. */
async function readTrades(party, queue) {
  const read = (only) => allPages("views/open_trades", { party: party.account, only, limit: 250 }, MAX_TRADES);
  const all = await read("");
  const found = all.more && queue !== "open" ? await read(queue) : all;
  const assets = await lookUp("assets", found.rows.flatMap(({ terms }) => terms.legs.map((leg) => leg.asset)));
  const rows = found.rows.map((trade) => {
    const { line, terms, theirs } = trade;
    const needsBooking = terms.own_reference && actorsOf(trade, "affirm_own").length > 0;
    const isForBroker = ({ account: id, signer: broker }) => party.accounts.includes(id) && !party.accounts.includes(broker) && party.account !== id;
    if (trade.actions.some(isForBroker)) return { ...trade, id: line.id, words: nameOf(terms), actions: [], broker: trade.actions.find(isForBroker) };
    const actions = trade.actions.filter(({ action }) => !(needsBooking && ["affirm", "affirm_separate"].includes(action)));
    const accepting = theirs ? actorsOf(trade, "correct") : [];
    const words = [nameOf(terms), terms.reference, theirs?.own_reference, line.code, line.settle_day, labelOf(line, "by"), labelOf(line, "counterparty"), ...terms.legs.flatMap((leg) => [leg.asset, leg.asset_name, ...["giver", "taker"].map((side) => labelOf(leg, side))])];
    return { ...trade, id: line.id, words: words.join(" "), actions: [...actions, ...accepting.map((each) => ({ ...each, action: "accept" }))] };
  });
  return { rows: sortedBy(rows, (row) => `${row.line.settle_day} ${nameOf(row.terms)}`), assets, hasAllQueues: !all.more, isCut: Boolean(found.more) };
}

/** Reads the open requests. `known` are earlier rows, which are kept unless they have changed. */
async function readRequests(who, known) {
  const { rows } = await allPages("approvals", { who });
  const firms = await lookUp("accounts", rows.map((line) => line.by));
  return Promise.all(sortedBy(rows, (line) => line.expires_at).map(async (line) => {
    const keyNames = firms.get(line.by).key_names;
    const version = JSON.stringify([line, keyNames]);
    const same = known.find((each) => each.version === version);
    if (same) return same;
    let request = { ...line, steps: [] };
    const totals = await readRequest(line.id)
      .then(async (found) => (await Description.of((request = found).steps, { compares: false })).totals(found.steps))
      .catch((error) => mark("bad", said("problem", error.code ?? "unverified")));
    const mayApprove = request.steps.length > 0 && (request.status === "approved" || !request.signed.includes(signer()?.key));
    const actions = [...(mayApprove ? ["approve"] : []), "reject"].map((action) => ({ action, account: request.by }));
    return { ...request, keyNames, version: Array.isArray(totals) && version, totals, actions, words: `${line.id} ${line.note}` };
  }));
}

const requestColumns = () => [
  { head: t("request"), cell: (row) => [h("div", {}, text(visible(row.note))), h("span", { class: "why" }, short(row.id))] },
  { head: t("request.totals"), cell: (row) => row.totals },
  { head: t("draft.signatures"), cell: signatures },
  { head: t("until"), cell: (row) => time(row.expires_at, { seconds: false }) },
];

const labelOf = (leg, side) => leg[`${side}_label`] ?? leg[`${side}_name`] ?? leg[`${side}_owner`];

/** One side's value of a difference, with names in place of the accounts' digits and before the securities' codes. */
function labelled({ terms, theirs }, difference, side) {
  if (!["accounts", "securities"].includes(difference.field)) return difference[side];
  const labels = new Map([...terms.legs, ...theirs.legs].flatMap((leg) => [
    [leg.asset, leg.asset_name && `${leg.asset_name} (${leg.asset})`],
    ...["giver", "taker"].map((end) => [leg[end].slice(0, 16), leg[`${end}_label`] ?? leg[`${end}_name`] ?? [leg[`${end}_owner`], leg[end].slice(0, 16)].join(" ").trim()]),
  ]));
  return difference[side].replace(/[\w@]+/g, (word) => labels.get(word) ?? word);
}

function tradeColumns(queue, party, assets) {
  const isOwn = (row, id) => party.accounts.includes(id) || row.actions.some((each) => each.account === id);
  // A customer's side is instructed by the broker that keeps her sub-account.
  const isByOwnBroker = ({ line, terms }) => terms.legs.some((leg) =>
    ["giver", "taker"].some((end) => party.accounts.includes(leg[end]) && leg[`${end}_owner`] && leg[`${end}_owner`] === (line.by_name ?? line.by_owner)));
  const otherSide = (row) => (isOwn(row, row.line.by) || (isByOwnBroker(row) && !isOwn(row, row.line.counterparty)) ? "counterparty" : "by");
  function direction(row, leg) {
    const [delivers, receives] = ["giver", "taker"].map((end) => isOwn(row, leg[end]) || (Boolean(party.name) && leg[`${end}_owner`] === party.name));
    if (delivers === receives) return [account(leg, "giver"), " → ", account(leg, "taker")];
    return delivers ? t("work.deliver") : t("work.receive");
  }
  const legLine = (row, leg) => h("div", { class: "leg" }, h("small", {}, direction(row, leg)), " ", amount(leg.amount, leg.asset));
  const customers = ({ terms }) => [...new Set(terms.legs.flatMap((leg) => [leg.giver_label, leg.taker_label]))].filter(Boolean).slice(0, 4).map((label) => h("span", { class: "why" }, text(label)));
  const ownAccount = (row) => [row.terms.by, row.terms.counterparty, ...row.terms.legs.flatMap((leg) => [leg.giver, leg.taker])].find((id) => isOwn(row, id));
  const values = (row, difference) => ["ours", "theirs"].map((side) => h("div", {}, h("small", {}, t(`work.${side}`)), " ", h("span", { class: side }, text(visible(labelled(row, difference, side))))));
  const differences = (row) => (row.theirs ? row.differences.map((each) => h("div", { class: "difference" }, said("differs", each.field), values(row, each))) : text(row.why));
  return [
    { head: t("reference"), cell: (row) => [link(address("instruction", row.id, { account: ownAccount(row) ?? null }), text(nameOf(row.terms))), row.queues.includes("affirm") && !isOwn(row, row.line.by) && h("span", { class: "why" }, t("work.their_reference")), row.approvals.length > 0 && h("div", {}, mark("wait", t("work.requested"))), queue !== "held" && row.queues.includes("held") && h("div", {}, mark("plain", t("queue.held"))), row.broker && h("span", { class: "why" }, said("task", "ask_broker"), ": ", account(row.broker, "signer"))] },
    { head: t("counterparty"), cell: (row) => [account(row.line, otherSide(row)), row.theirs && h("span", { class: "why" }, text(nameOf(row.theirs)))] },
    { head: t("field.legs"), cell: (row) => [row.terms.legs.slice(0, 4).map((leg) => h("div", {}, securityName(leg.asset, assets))), row.terms.legs.slice(0, 4).map((leg) => legLine(row, leg)), row.terms.legs.length > 4 && "…", customers(row)] },
    { head: t("trade.price"), number: true, cell: (row) => priceOf(splitLegs(termsOf(row.terms).legs, assets) ?? {}, assets) },
    { head: t("settle_day"), cell: (row) => text(row.line.settle_day) },
    queue === "breaks"
      ? { head: t("work.differs"), cell: differences }
      : { head: t("state"), cell: ({ line, why, queues }) => [instructionState(line), reason(line.code === "OTHR" ? {} : line, why, queues.includes("affirm"))] },
  ];
}

const signInNotice = () => h("div", { class: "notice screen" }, canSign() ? h("div", { class: "fields" }, h("p", {}, t("work.sign_in")), keyChooser()) : t("problem.cannot_sign"));

async function chooseFirm() {
  const own = token() ? await get("own-parties") : { parties: [] };
  if (own.parties.length === 1) go(address("work", own.parties_names[0]), { replace: true });
  return { title: t("menu.work"), body: [heading("", t("menu.work")), !signer() && signInNotice(), block("", [accounts(own, "parties"), link(address("members"), t("work.choose"))])] };
}

export default async function ({ id, parameters, signal }) {
  if (!id) return chooseFirm();
  const party = await get(`parties/${part(id)}`);
  const [selected, mayAct] = [new Set(), Boolean(signer()) && !at()];
  const [tabs, buttons, result, list] = [h("div", { class: "queues" }), h("div", { class: "buttons" }), h("div", {}), h("div", { class: "rows" })];
  const search = h("input", { type: "search", name: "find", "aria-label": t("work.find"), placeholder: t("work.find"), oninput: () => draw() });
  let [queue, trades, requests, isActing, loads] = [QUEUES.find((each) => each === parameters.get("only")) ?? QUEUES[0], null, [], false, 0];

  const rowsOf = (name) => (name === "approvals" ? requests : trades.rows.filter((row) => row.queues.includes(name)));
  const matching = () => rowsOf(queue).filter((row) => search.value.toLowerCase().split(" ").every((word) => row.words.toLowerCase().includes(word)));
  const targets = (action) => matching().filter((row) => selected.has(row.id) && actorsOf(row, action).length);

  async function load() {
    const [turn, before] = [++loads, JSON.stringify(trades && rowsOf(queue))];
    const found = await Promise.all([readTrades(party, queue), readRequests(party.account, requests)]);
    if (turn !== loads) return;
    [trades, requests] = found;
    if (JSON.stringify(rowsOf(queue)) === before) drawControls();
    else draw(list.querySelectorAll("tbody tr").length);
  }

  const open = (name) => acting(result, async () => {
    queue = name;
    selected.clear();
    history.replaceState(null, "", here({ only: name }));
    if (!trades.hasAllQueues) await load();
    draw();
  });

  const run = (action) => acting(result, async () => {
    if (isActing) return;
    isActing = true;
    const refusals = [];
    const refuse = (row, error) => refusals.push(h("h3", {}, text(nameOf(row.terms))), failure(error));
    if (await act(action, party, targets(action), trades.assets, refuse).finally(() => { isActing = false; })) selected.clear();
    list.ariaBusy = "true";
    await load().finally(() => { list.ariaBusy = null; });
    return refusals;
  });

  function drawControls() {
    const rows = matching();
    const count = rows.filter((row) => selected.has(row.id)).length;
    const size = (name) => (trades.hasAllQueues || name === "approvals" ? number(rowsOf(name).length) : name === queue ? number(rowsOf(name).length) + (trades.isCut ? "+" : "") : "…");
    renew(tabs, QUEUES.map((name) => h("button", { value: name, class: size(name) === "0" && "none", "aria-pressed": String(name === queue), onclick: open(name) }, h("strong", {}, size(name)), " ", said("queue", name))));
    renew(buttons, mayAct && rows.length > 0 && [
      h("button", { name: "all", onclick: selectAll }, count === rows.length ? t("work.select_none") : t("work.select_all", { count: number(rows.length) })),
      ["approve", "reject", ...Object.keys(OPERATIONS)].filter((action) => rows.some((row) => actorsOf(row, action).length)).map((action) => {
        const { length } = targets(action);
        return h("button", { name: action, class: ["approve", "accept", "affirm", "affirm_own"].includes(action) && "first", disabled: !length, onclick: run(action) }, said("act", action), length > 0 && ` (${number(length)})`);
      }),
    ]);
    for (const box of list.querySelectorAll("input")) box.checked = selected.has(box.value);
  }

  function selectAll() {
    if (matching().every((row) => selected.has(row.id))) selected.clear();
    else matching().forEach((row) => selected.add(row.id));
    drawControls();
  }

  function draw(minRows = 0) {
    const toggle = ({ target }) => {
      selected[target.checked ? "add" : "delete"](target.value);
      drawControls();
    };
    const tick = { head: "", cell: (row) => h("input", { type: "checkbox", value: row.id, "aria-label": row.terms ? nameOf(row.terms) : row.words, checked: selected.has(row.id), onchange: toggle }) };
    const columns = [...(mayAct ? [tick] : []), ...(queue === "approvals" ? requestColumns() : tradeColumns(queue, party, trades.assets))];
    show(list,
      trades.isCut && queue !== "approvals" && h("p", { class: "notice" }, t("work.cut")),
      matching().length ? table({ caption: said("queue", queue), columns, ...inPages(matching(), minRows) }) : empty(t("work.none")));
    drawControls();
  }

  await load();
  keepFresh(signal, async () => isActing || list.ariaBusy || load());
  return {
    title: `${t("menu.work")} · ${party.name || id}`,
    body: [
      heading(t("menu.work"), text(party.name || id), link(address("member", id), t("work.positions"))),
      !signer() && !at() && signInNotice(),
      tabs,
      h("section", { class: "work" }, h("div", { class: "toolbar screen" }, search, buttons), result, list),
    ],
  };
}
