// Describes encoded operations in business terms. Every field comes from the bytes, and affirmed terms and signed drafts
// are checked against their hashes. Names, decimals and the terms of other instructions are the node's word.

import { get } from "../api.js";
import { h } from "../dom.js";
import { account, short, text, visible } from "../links.js";
import { mark } from "../parts.js";
import { bytesOf, hexOf } from "../proof/bytes.js";
import { amount, number, said, t, time } from "../words.js";
import { accountsIn, argumentsText } from "./call_arguments.js";
import { lookUp } from "./lookup.js";
import { DAY_MS, contentId, decimalOf, decodeOperation, legsDigest, schemaWithCode, taggedHash, termsOf, unitsOf } from "./operations.js";
import { readReplaced } from "./replaced.js";
import { priceOf, securityName, splitLegs } from "./trades.js";

/** These can activate rules that halt the ledger, which only the command line checks. */
const GOVERNANCE = ["propose", "cast_vote", "activate_rules"];
const WITH_LEGS = ["instruct", "add_legs", "correct_instruction"];

function valuesOfKind(kind, field, value) {
  if (field.item) return (value ?? []).flatMap((each) => valuesOfKind(kind, field.item, each));
  return field.fields ? field.fields.flatMap((each) => valuesOfKind(kind, each, value?.[each.name])) : field.kind === kind ? [value] : [];
}

const decodeAll = (encoded) => encoded.map(decodeOperation).filter((each) => each.name !== "stamp_draft")
  .flatMap((each) => [each, ...(each.name === "post_draft" ? decodeAll(each.fields.operations) : [])]);
const dayText = (day) => new Date(Number(day) * DAY_MS).toJSON()?.split("T")[0] ?? String(day);
const clock = (minutes) => [minutes / 60n, minutes % 60n].map((each) => String(each).padStart(2, "0")).join(":");
const isSameRoute = (one, other) => ["giver", "taker", "asset"].every((name) => one[name] === other[name]);
const referenceOf = ({ fields, terms }) => visible(terms?.own_reference || terms?.reference || fields.own_reference || "");

function title({ name, fields }) {
  if (name === "set_hold") return said("act", fields.on ? "hold" : "release");
  return name === "affirm" && fields.separate ? t("act.affirm_separate") : said("operation", name);
}

function legsOf({ name, fields, terms }) {
  if (name === "transfer") return [{ ...fields, giver: fields.source, taker: fields.target }];
  return WITH_LEGS.includes(name) ? fields.legs : terms?.legs ?? [];
}

/** Returns operations without those that concern an instruction again, as for a broker and for its customer. Further legs all count. */
const oncePerInstruction = (operations) => new Map(operations.map((each) => [(each.name !== "add_legs" && each.fields.instruction) || each, each])).values().toArray();

const textOf = (value) => JSON.stringify(value, (_, each) => (typeof each === "bigint" ? String(each) : each));
/** A field that a later rules version added is omitted if it is zero or empty. */
const isBlank = (value) => !value || value.length === 0;
const isSame = (one, other) => (isBlank(one) && isBlank(other)) || textOf(one) === textOf(other);
const added = () => [" ", mark("warn", t("review.added"))];
const removed = (shown) => [h("del", {}, shown), " ", mark("bad", t("review.removed"))];

/** Shows each item of a list by `show`, and marks those that `former` lacks. Its other items follow, struck out. */
function compareItems(items, former, show) {
  const [before, after] = [former ?? items, items].map((list) => new Map(list.map((each) => [textOf(each), each])));
  const dropped = before.entries().filter(([key]) => !after.has(key)).map(([, each]) => removed(show(each)));
  return [...items.map((each) => [show(each), !before.has(textOf(each)) && added()]), ...dropped].map((line) => h("div", {}, line));
}

/** Returns `{leg, former}` for each leg of a correction, and then `{former}` for each leg that it drops. */
function compareLegs(legs, formerLegs) {
  const [lines, left] = [legs.map((leg) => ({ leg })), new Set(formerLegs)];
  for (const fits of [(one, other) => isSameRoute(one, other) && one.amount === other.amount, isSameRoute]) {
    for (const line of lines.filter((each) => !each.former)) left.delete(line.former = left.values().find((each) => fits(each, line.leg)));
  }
  return [...lines, ...left.values().map((former) => ({ former }))];
}

export class Description {
  /** Decodes `steps`, which each have encoded `operations`, and looks up the records that they name. `totals` needs no comparison. */
  static async of(steps, { compares = true } = {}) {
    const decoded = new Map(steps.map((step) => [step, decodeAll(step.operations)]));
    const all = () => [...decoded.values()].flat();
    const posted = new Set(all().filter((each) => each.name === "post_draft").map((each) => taggedHash("pd1", bytesOf(each.hex))));
    const signsDraft = (each) => each.name === "sign_draft" && !posted.has(each.fields.draft);
    const drafts = await lookUp("drafts", all().filter((each) => signsDraft(each) || each.name === "decline_draft").map((each) => each.fields.draft));
    for (const operations of decoded.values()) {
      for (const each of operations.filter(signsDraft)) {
        const draft = drafts.get(each.fields.draft);
        if (draft && contentId("pd1", "post_draft", draft) === each.fields.draft) operations.push(...decodeAll(draft.operations));
        else each.problem = "unverified";
      }
      for (const { fields } of operations.filter((each) => each.name === "decline_draft")) {
        operations.push(...decodeAll(drafts.get(fields.draft)?.operations ?? []).map((each) => ({ ...each, isDeclined: true })));
      }
    }
    const created = new Map(all().filter((each) => each.name === "instruct").map(({ schema, fields }) => [taggedHash("ob1", [schema.code], bytesOf(fields.by + fields.salt)), fields]));
    const known = await lookUp("instructions", all().map((each) => each.fields.instruction));
    for (const each of all()) {
      const { instruction, legs } = each.fields;
      each.terms = known.has(instruction) ? termsOf(known.get(instruction)) : created.get(instruction); // A repeated identifier is refused.
      if (each.name === "affirm" && (!each.terms || legsDigest(each.terms) !== legs)) Object.assign(each, { terms: null, problem: "unverified" });
      if (GOVERNANCE.includes(each.name)) each.problem = "governance";
      if (each.isDeclined) delete each.problem;
    }
    for (const [offering, bids] of Map.groupBy(all().filter((each) => ["subscribe", "bid_rate"].includes(each.name)), (each) => each.fields.offering)) {
      const found = await get("views/offering", { offering }).catch(() => null); // The quantity is then shown in smallest units.
      for (const each of bids) each.offering = found;
    }
    const offered = all().map((each) => each.offering?.security);
    const named = (kind, ofLeg) => all().flatMap((each) => [...[each.fields, ...each.former ?? []].flatMap((values) => valuesOfKind(kind, each.schema, values)), ...(each.terms?.legs ?? []).flatMap(ofLeg)]);
    const assetsNamed = () => [...named("AssetName", (leg) => leg.asset), ...offered];
    const assets = await lookUp("assets", assetsNamed());
    if (compares) await readReplaced(all().filter((each) => !each.isDeclined), assets);
    for (const found of await lookUp("assets", assetsNamed().filter((each) => !assets.has(each)))) assets.set(...found);
    const inCalls = all().filter((each) => each.name === "call_application").flatMap((each) => accountsIn(each.fields.arguments));
    const firms = all().flatMap(({ terms }) => [terms?.by, terms?.counterparty]);
    const accounts = await lookUp("accounts", [...named("Account", (leg) => [leg.giver, leg.taker]), ...inCalls, ...firms]);
    const unexplained = all().filter((each) => !each.terms && !each.fields.draft);
    const records = await lookUp("records", unexplained.flatMap((each) => valuesOfKind("Reference", each.schema, each.fields)));
    return Object.assign(new Description(), { decoded, accounts, assets, records });
  }

  hasProblem(step) {
    return this.decoded.get(step).some((each) => each.problem);
  }

  /** Returns the number of operations of each kind, with the sums of their legs. */
  totals(steps) {
    const kinds = Map.groupBy(steps.flatMap((step) => this.decoded.get(step)).filter((each) => !each.isDeclined), title);
    return [...kinds].map(([kind, all]) => [kind, oncePerInstruction(all)]).map(([kind, operations]) => h("div", { class: "totals" },
      h("div", {}, h("strong", {}, `${number(operations.length)} × ${kind}`), " ", operations.length <= 3 && text(operations.map(referenceOf).filter(Boolean).join(", "))),
      this.#legs([...Map.groupBy(operations.flatMap(legsOf), (leg) => leg.asset + leg.giver + leg.taker).values()]
        .map((legs) => ({ ...legs[0], amount: legs.reduce((sum, leg) => sum + leg.amount, 0n) }))),
      this.#firmsOf(operations)));
  }

  /** Names each pair of firms once, for the trades whose legs do not name them. */
  #firmsOf(operations) {
    const trades = operations.map((each) => (each.name === "instruct" ? each.fields : each.terms)).filter((terms) => terms && this.#firms(terms));
    const pairs = Map.groupBy(trades, (terms) => [terms.by, terms.counterparty].toSorted().join());
    return pairs.size > 0 && h("span", { class: "why" }, [...pairs.values()].map(([terms]) => this.#firms(terms)));
  }

  step(step) {
    return this.decoded.get(step).map((operation) => {
      const { name, schema, fields, terms, problem, former } = operation;
      const omitted = { transfer: ["source", "target", "asset", "amount"], post_draft: ["operations"], set_hold: ["on"], affirm: ["legs", "separate"] }[name] ?? (WITH_LEGS.includes(name) ? ["legs", "own_reference"] : []);
      const hasAllVotes = name === "cast_ballot" && !fields.votes.length;
      const hasFormerVotes = hasAllVotes && Boolean(former?.[0]?.votes);
      if (hasAllVotes && !hasFormerVotes) omitted.push("votes");
      if (!fields.labels?.length) omitted.push("labels");
      if (!fields.answers) omitted.push("answers");
      const call = name === "call_application" ? argumentsText(fields.arguments, (id) => this.accounts.get(id)?.account_name ?? id) : null;
      if (call !== null) omitted.push("method", "arguments");
      const isCorrection = name === "correct_instruction";
      if (isCorrection) omitted.push(!fields.counterparty && "counterparty", ...(fields.venue || fields.otc ? [] : ["venue", "otc"])); // They stay.
      const price = priceOf(splitLegs(legsOf(operation), this.assets) ?? {}, this.assets);
      const dates = terms && !isCorrection ? [{ name: "trade_day", kind: "Day" }, { name: "settle_day", kind: "Day" }, { name: "calendar" }] : [];
      const shown = h("div", { class: "totals" },
        h("div", {}, h("strong", {}, title(operation)), " ", text(referenceOf(operation))),
        h("div", {},
          problem && mark("bad", said("problem", problem)),
          former === null && mark("warn", t("review.former_hidden")),
          operation.isOutdated && mark("warn", t("review.outdated")),
          this.#legs(legsOf(operation), isCorrection && terms?.legs),
          call !== null && h("div", {}, h("code", { dir: "ltr" }, visible(`${fields.method}(${call})`))),
          operation.offering && this.#subscription(operation),
          former?.map(({ subscribed }) => subscribed && h("div", {}, t("review.subscribed"), ": ", amount(subscribed.quantity), " · ", amount(subscribed.funds, subscribed.money))),
          hasAllVotes && fields.choices.length > (hasFormerVotes ? 0 : 1) && h("div", {}, said("field", "votes"), ": ", t("review.all_votes")),
          price && h("div", {}, t("trade.price"), " ", price),
          h("span", { class: "why" }, terms && this.#firms(terms), this.#record(dates, terms), this.#record(schema.fields, fields, ["salt", ...omitted, ...(operation.offering ? ["quantity", !fields.price && "price"] : [])], former ?? [], schema.amends))));
      return operation.isDeclined ? h("del", {}, shown) : shown;
    });
  }

  /** Returns the new trade that a step enters, directly or by a draft; null if the step does anything else too. */
  tradeOf(step) {
    const operations = this.decoded.get(step);
    const fields = operations.find((each) => each.name === "instruct")?.fields;
    const belongs = (each) => each.fields === fields || ["post_draft", "sign_draft"].includes(each.name) || (each.name === "affirm" && each.terms === fields);
    const isPlain = fields && operations.every((each) => belongs(each) && !each.problem && !each.fields.separate) && BigInt(fields.legs.length) === fields.leg_count;
    const legs = isPlain && !fields.labels?.length && splitLegs(fields.legs, this.assets);
    return legs ? { ...fields, ...legs, isDraft: operations.some((each) => each.name === "post_draft") } : null;
  }

  /** Returns the columns of a table of steps that each have a `tradeOf`. */
  tradeColumns(steps) {
    const otherTerms = (trade) => [
      trade.isDraft && h("span", { class: "term" }, t("draft")),
      this.#firms(trade),
      trade.own_reference && trade.reference && h("span", { class: "term" }, t("review.reference"), ": ", text(visible(trade.reference))),
      (trade.venue || trade.otc) && h("span", { class: "term" }, t("place"), ": ", trade.venue ? this.#account(trade.venue) : t("place.otc")),
      trade.tolerance > 0n && h("span", { class: "term" }, said("field", "tolerance"), ": ", this.#amount(trade.tolerance, trade.payment?.asset)),
      trade.others.length > 0 && this.#legs(trade.others),
    ].filter(Boolean);
    const column = (head, cell, isNumber = false) => ({ head, number: isNumber, cell: (step) => cell(this.tradeOf(step)) });
    return [
      column(t("reference"), (trade) => text(visible(trade.own_reference || trade.reference))),
      column(t("trade.seller"), ({ delivery }) => this.#account(delivery.giver)),
      column(t("trade.buyer"), ({ delivery }) => this.#account(delivery.taker)),
      column(t("trade.security"), ({ delivery }) => [securityName(delivery.asset, this.assets), " ", h("small", {}, delivery.asset)]),
      column(t("trade.quantity"), ({ delivery }) => amount(decimalOf(delivery.amount, this.assets.get(delivery.asset).decimals)), true),
      column(t("trade.price"), (trade) => priceOf(trade, this.assets), true),
      column(t("amount"), ({ payment, others }) => (payment ? this.#amount(payment.amount, payment.asset) : !others.length && t("trade.free")), true),
      column(t("trade_day"), (trade) => text(dayText(trade.trade_day))),
      column(t("settle_day"), (trade) => text(dayText(trade.settle_day))),
      ...(steps.some((step) => otherTerms(this.tradeOf(step)).length) ? [column(t("trade.other_terms"), otherTerms)] : []),
    ];
  }

  /** Shows legs. With `formerLegs`, it marks each one that is changed, added or removed. */
  #legs(legs, formerLegs) {
    const route = (leg) => [this.#account(leg.giver), " → ", this.#account(leg.taker), " "];
    return h("div", { class: "movements" }, compareLegs(legs, formerLegs || []).map(({ leg, former }) => (leg
      ? h("div", {}, route(leg), former && former.amount !== leg.amount && [h("del", {}, this.#amount(former.amount, leg.asset)), " "], this.#namedAmount(leg.amount, leg.asset),
        formerLegs && !former && added())
      : h("div", {}, removed([route(former), this.#namedAmount(former.amount, former.asset)])))));
  }

  /** Names a trade's two firms if its legs do not. A closed network shows the other firm's customer only by digits. */
  #firms({ by, counterparty, legs }) {
    const inLegs = new Set(legs.flatMap((leg) => [leg.giver, leg.taker]));
    if (!counterparty || (inLegs.has(by) && inLegs.has(counterparty))) return null;
    return [h("span", { class: "term" }, t("review.firms"), ": ", this.#account(by), ", ", this.#account(counterparty)), " "];
  }

  /** Shows a subscription's quantity, and its highest cost unless a rate decides that. */
  #subscription({ fields, offering }) {
    const isAuction = offering.method.endsWith("auction");
    const price = fields.price || unitsOf((isAuction ? offering.max_price : offering.price) || "0", 8);
    const cost = decimalOf(fields.quantity * price, 8 + this.assets.get(offering.security).decimals).replace(/(\.\d\d\d*?)0+$/, "$1");
    return h("div", { class: "movements" }, this.#namedAmount(fields.quantity, offering.security),
      price > 0n && [" · ", t("trade.cost"), " ", amount(cost, offering.money)]);
  }

  #account(id) {
    const found = this.accounts.get(id);
    return account({ account_owner: found?.broker_name, ...found, account: id });
  }

  /** Shows an amount. A security has its name before its code. */
  #namedAmount(units, asset) {
    const name = securityName(asset, this.assets);
    return name ? [amount(decimalOf(units, this.assets.get(asset).decimals)), " ", name, ` (${asset})`] : this.#amount(units, asset);
  }

  #amount(units, asset = "") {
    const known = this.assets.get(asset);
    return known ? amount(decimalOf(units, known.decimals), asset) : amount(units, units ? `${t("review.units")} ${visible(asset)}` : "");
  }

  /** Shows fields. Each value that differs from one of the `former` versions follows that one, which is struck out. */
  #record(fields, values, omitted = [], former = [], amends = null) {
    const assetOf = (field, at, source) => {
      const assetsIn = (some) => some.filter((each) => each.kind === "AssetName").map((each) => source[each.name]).filter(Boolean);
      return field.of ? assetsIn(fields.filter((each) => each.name === field.of))[0] : assetsIn(fields.slice(0, at)).at(-1) ?? assetsIn(fields)[0];
    };
    return fields.map((field, at) => {
      const [value, asset] = [values[field.name] ?? "", assetOf(field, at, values)];
      const isReplaced = field.name in values || amends?.terms.includes(field.name);
      const changed = former.filter((each) => isReplaced && each[field.name] !== undefined && !isSame(each[field.name], value));
      if (omitted.includes(field.name) || (value === "" && !changed.length)) return null;
      const before = changed.map((each) => each[field.name]);
      let shown;
      if (field.kind === "SigningPolicy") shown = this.#policy(value, before[0], values.account);
      else if (changed.length && amends?.lists.includes(field.name)) shown = compareItems(value || [], before.flat(), (each) => this.#value(field.item, each, asset));
      else {
        const struck = changed.filter((each) => each[field.name] !== "").map((each) => [h("del", {}, this.#value(field, each[field.name], assetOf(field, at, { ...values, ...each }))), " "]);
        shown = [struck, this.#value(field, value, asset), before.includes("") && added()];
      }
      return [h("span", { class: "term" }, said("field", field.name), ": ", shown), " "];
    });
  }

  #policy([threshold, keys], former, owner) {
    const nameOf = (key) => this.accounts.get(owner)?.key_names.find((each) => each.key === key)?.name;
    const line = ([key, weight]) => [nameOf(hexOf(key)) && [text(visible(nameOf(hexOf(key)))), " "], text(`${hexOf(key)}:${weight}`)];
    return [former && former[0] !== threshold && [h("del", {}, String(former[0])), " "], `${threshold} of`, compareItems(keys, former?.[1], line)];
  }

  #value(field, value, asset) {
    if (value === "" || (field.item && !value.length)) return "–";
    if (field.name === "changed_terms") return value.map((each, at) => [at > 0 && "; ", said("field", each)]);
    if (field.name === "replaced_digest") return short(value);
    if (field.item && !field.item.fields) return value.map((each, at) => [at > 0 && "; ", this.#value(field.item, each, asset)]);
    if (field.item) return value.map((each) => h("div", {}, this.#value(field.item, each)));
    if (field.fields) return this.#record(field.fields, value);
    if (field.zero && !value) return field.zero;
    switch (field.kind) {
      case "Account": return this.#account(value);
      case "Amount": return this.#amount(value, asset);
      case "Quantity": return this.#amount(value);
      case "Price": return number(decimalOf(value, 8));
      case "Rate": return `${decimalOf(value - 10_000_000_000n, 7)} %`;
      case "Day": return dayText(value);
      case "TimeMs": return value < 8e15 ? time(new Date(Number(value)).toJSON()) : String(value);
      case "TimeOfDay": return clock(value);
      case "UtcOffset": return value < 1440n ? `-${clock(1440n - value)}` : `+${clock(value - 1440n)}`;
      case "Weekday": return new Date(Number(value + 4n) * DAY_MS).toUTCString().slice(0, 3);
      case "Switch": return value ? t("yes") : t("no");
      case "Choice": return field.members[value];
      case "OperationCode": return schemaWithCode(value)?.name ?? String(value);
      case "Reference": return [this.records.has(value) && [h("strong", {}, text(visible(this.records.get(value).summary))), " "], short(value)];
      default: return text(visible(value));
    }
  }
}
