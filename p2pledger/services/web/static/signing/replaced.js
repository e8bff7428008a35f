// Reads what an operation replaces, so that a review can show each difference. All of it is the node's word.
//
// An operation's `former` has the versions of its fields' present values: none for a new record, and usually one.

import { get } from "../api.js";
import { allPages } from "../parts.js";
import { bytesOf } from "../proof/bytes.js";
import { lookUp } from "./lookup.js";
import { amendmentName, decodeTerms, schemaNamed, unitsOf } from "./operations.js";

const codeOf = ({ members }, name) => BigInt(Object.keys(members).find((code) => members[code] === name));
const fieldOf = (schema, name) => schema.fields.find((each) => each.name === name);

/** Returns the labels of an instruction's legs, as a correction states them, and whether any is a charge. */
export async function labelsOf({ id, legs }, assets) {
  const [{ positions }, field] = [await get("views/instruction_charges", { instruction: id }), fieldOf(schemaNamed("correct_instruction"), "labels").item];
  const labels = legs.map((leg, at) => codeOf(field, positions.includes(at) ? "charge" : assets.get(leg.asset)?.is_money ? "price" : "delivery"));
  return { labels, hasCharges: positions.length > 0 };
}

/** An instruction's terms have neither its place of trade nor its labels. */
async function instruction({ fields: { instruction: id, venue, otc, labels }, terms }, assets) {
  if (!terms) return null;
  const former = { ...terms };
  if (!terms.id) return [former]; // The same steps enter it.
  if (venue || otc) {
    const place = await get("views/place_of_trade", { instruction: id });
    Object.assign(former, { venue: place.venue, otc: place.otc });
  }
  if (labels?.length) former.labels = (await labelsOf(terms, assets)).labels;
  return [former];
}

async function policy({ fields: { account } }) {
  const found = (await lookUp("accounts", [account])).get(account).policy;
  return found && [{ policy: [BigInt(found.threshold), found.keys.map(([key, weight]) => [bytesOf(key), BigInt(weight)])] }];
}

/** Returns the voting rights of the holder for which a ballot is cast, or a proxy appointed. */
async function rightsOf({ by, vote, holder, omnibus }) {
  const read = (party) => allPages("views/voting_rights", { vote, party });
  const { rows } = await read(holder || by).catch(() => read(by)); // A proxy may not read the holder.
  return rows.filter((right) => right.holder === (holder || by) && (right.omnibus ?? "") === omnibus);
}

async function ballot({ fields }) {
  const isSameClass = (right) => right.asset.split("@")[0] === fields.asset.split("@")[0];
  return (await rightsOf(fields)).filter((right) => right.cast_as && isSameClass(right)).map(({ choices, decimals, available }) => {
    const votes = choices.map((each) => unitsOf(each.amount, decimals));
    const hasAllVotes = votes.length === 1 && votes[0] === unitsOf(available, decimals);
    return { choices: choices.map((each) => each.choice), ...((fields.votes.length || !hasAllVotes) && { votes }) };
  });
}

const proxy = async ({ fields }) => (await rightsOf(fields)).slice(0, 1).map((right) => ({ proxy: right.proxy ?? "" }));
const subscriptionsOf = async (investor, offering) => (await allPages("views/subscriptions", { offering, investor })).rows;

async function verdict({ fields, schema }) {
  const field = fieldOf(schema, "verdict");
  return (await subscriptionsOf(fields.investor, fields.campaign))
    .filter((line) => Object.values(field.members).includes(line.verdict) && line.verdict !== "abstain").map((line) => ({ verdict: codeOf(field, line.verdict) }));
}

/** A subscription is added to the earlier one, and a withdrawal names no quantity. */
const subscription = async ({ fields }) => (await subscriptionsOf(fields.investor, fields.offering)).map((line) => ({ subscribed: line }));

/** Operation -> the reader of its `former`, if the ledger declares no amendment, or a review needs more than its terms. */
const READERS = {
  correct_instruction: instruction,
  ...Object.fromEntries(["set_policy", "port_account", "start_recovery", "order_recovery"].map((name) => [name, policy])),
  cast_ballot: ballot,
  appoint_proxy: proxy,
  vote_in_campaign: verdict,
  ...Object.fromEntries(["subscribe", "bid_rate", "withdraw_subscription"].map((name) => [name, subscription])),
};

export const isReplacing = ({ name, schema }) => name in READERS || Boolean(schema.amends);

/** Sets `former` on each operation that replaces something. It is null if the reader may not know that. */
export async function readReplaced(operations, assets) {
  const amendments = operations.filter(({ name, schema }) => schema.amends && !(name in READERS));
  const present = await lookUp("amendments", amendments.map(amendmentName));
  for (const each of amendments) {
    const found = present.get(amendmentName(each));
    const { versions = null, isOutdated } = found ? decodeTerms(each, found.versions) : {};
    Object.assign(each, { former: versions, isOutdated });
  }
  for (const each of operations.filter(({ name }) => name in READERS)) {
    each.former = await READERS[each.name](each, assets).catch((error) => {
      if (error.code === "not_entitled") return null;
      if (error.code?.startsWith("unknown_")) return []; // An earlier step may create the record.
      throw error;
    });
  }
}
