// Builds, signs and submits transactions and approval requests. It follows client/api/drafting/approvals.py.

import { Problem, get, send } from "../api.js";
import { signatureFor, signer } from "../keys.js";
import { allPages } from "../parts.js";
import { bytesOf, hexOf } from "../proof/bytes.js";
import { decode, encode } from "../proof/messagepack.js";
import { DAY_MS, contentId, encodeOperation, randomSalt, stepDigests, taggedHash } from "./operations.js";

const DEADLINES_VERSION = 10;
const VALID_MS = 180_000;
const VALID_BLOCKS = 1000;
const MAX_STEP_BYTES = 32_768;
const POSTED_AT_ONCE = 24;

/** Splits lists of encoded operations into groups, by their number and size. */
function* batches(lists, maxCount, maxBytes) {
  let [batch, size] = [[], 0];
  for (const list of lists) {
    const bytes = list.join("").length / 2;
    if (batch.length === maxCount || (batch.length && size + bytes > maxBytes)) {
      yield batch;
      [batch, size] = [[], 0];
    }
    batch.push(list);
    size += bytes;
  }
  if (batch.length) yield batch;
}

function bitmap(steps) {
  const bytes = new Uint8Array(Math.ceil(Math.max(0, ...steps.map((step) => step.number)) / 8));
  for (const { number } of steps) bytes[(number - 1) >> 3] |= 1 << ((number - 1) & 7);
  return hexOf(bytes);
}

/** Returns a deadline if the network takes one, and else a height. It follows `Client.next_valid_until`. */
function validUntil({ engine, rules_version: rules, parameters: { replay_window: window } }, status) {
  if (engine !== "simplex" || rules < DEADLINES_VERSION || window < VALID_BLOCKS) return status.final_height + Math.min(VALID_BLOCKS, window);
  const least = Date.parse(status.ledger_now_at) + VALID_MS;
  return least - (least % 1000) + 999;
}

/** Returns a request with its pending steps. Throws unless all its steps hash to the identifier. */
export async function readRequest(id) {
  const { rows, answer: { request } } = await allPages("views/approval", { approval: id });
  const isOpen = ["waiting", "approved"].includes(request.status);
  const found = contentId("ap1", "request_approval", { ...request, digest: isOpen ? stepDigests(rows)[0] : request.digest });
  if (found !== id || request.id !== id || rows.some((step, at) => step.number !== at + 1)) throw new Problem({ code: "unverified", detail: id });
  return { ...request, steps: isOpen ? rows.filter((step) => step.status === "pending") : [] };
}

/** Returns the pending steps of an account's approval requests, as the node reports them. */
export async function pendingSteps(account) {
  const requests = (await allPages("approvals", { who: account })).rows.filter((line) => line.by === account);
  const steps = await Promise.all(requests.map(async ({ id }) => (await allPages("views/approval", { approval: id })).rows));
  return steps.flat().filter((step) => step.status === "pending");
}

/** Signs for one account with the reader's key. `network` fixes the fee, so that she pays no more than she was shown. */
export class Sender {
  constructor({ account, policy }, network, onProgress) {
    const { key } = signer();
    const weight = policy?.keys.find(([each]) => each === key)?.[1];
    if (!weight) throw new Problem({ code: "not_your_account", detail: account });
    Object.assign(this, { by: account, key, network, onProgress, needsApproval: weight < policy.threshold });
    const feeAccount = taggedHash("ac1", bytesOf(account), new Uint8Array(16), encode([1n, [[bytesOf(key), 1n]], 1n]));
    this.payer = this.needsApproval && network.parameters.least_fee ? feeAccount : account;
  }

  async #sign(operations, until) {
    const { network_id: network, parameters: { least_fee: fee } } = this.network;
    const body = [1n, bytesOf(network), BigInt(until), bytesOf(randomSalt()), bytesOf(this.payer),
      BigInt(fee) * BigInt(operations.length), operations.map((each) => decode(bytesOf(each), "an operation"))];
    const signature = bytesOf(await signatureFor(taggedHash("tx1", encode(body))));
    return btoa(String.fromCharCode(...encode([body, [[bytesOf(this.key), signature]]])));
  }

  /** Submits a transaction for each list of operations, and returns their outcomes. */
  async submit(lists, acceptedRisk = "") {
    const outcomes = [];
    for (const batch of batches(lists, 250, 500_000)) {
      const until = validUntil(this.network, await get("status"));
      const transactions = await Promise.all(batch.map((each) => this.#sign(each, until)));
      const { lines } = await send("POST", "submissions", { seconds: 60, accept_risk: acceptedRisk }, JSON.stringify({ transactions }));
      if (lines.some((each) => each.state === "pending")) throw new Problem({ code: "not_final", detail: "" });
      outcomes.push(...lines);
      this.onProgress(lines.length);
    }
    return outcomes;
  }

  /** Returns whether a pending step of the account has one of these salts. */
  async #isPending(salts) {
    return salts.length > 0 && (await pendingSteps(this.by)).some((step) => salts.includes(step.salt));
  }

  async #require(operations, { acceptedRisk = "", uniqueSalts = [] } = {}) {
    const [{ code, reason, rule }] = await this.submit([operations], acceptedRisk);
    if (this.payer !== this.by && ["unknown_account", "cannot_pay_fee"].includes(code)) throw new Problem({ code: "fee_account", detail: this.payer });
    if (code === "already_booked") throw new Problem({ code: "equal_step", detail: "", hint: rule });
    if (code === "bad_approval" && await this.#isPending(uniqueSalts)) throw new Problem({ code: "affirmed_twice", detail: "", hint: rule });
    if (code !== "ok") throw new Problem({ code: "ledger_refused", detail: reason, hint: rule });
  }

  #decide(approval, approve, steps, reason, acceptedRisk = "") {
    return this.#require([encodeOperation("decide_approval", { approval, by: this.by, approve, steps: bitmap(steps), reason })], { acceptedRisk });
  }

  /** Posts an approval request with these steps. The ledger refuses one whose `unique` salt is in use, or, unless they are `separate`, that is pending. */
  async prepare(given, note, separate = false) {
    const steps = given.map(({ operations, salt = randomSalt(), unique = false }) => ({ salt, operations, unique }));
    const [digest, ...rests] = stepDigests(steps);
    const expires = Date.parse((await get("status")).ledger_now_at) + 3 * DAY_MS;
    const request = encodeOperation("request_approval", { by: this.by, salt: randomSalt(), digest, step_count: steps.length, expires_ms: expires, note });
    const approval = taggedHash("ap1", bytesOf(request));
    const added = steps.map((step, at) => [encodeOperation("add_approval_step", { approval, by: this.by, ...step, rest: rests[at], ...(separate && { separate }) })]);
    const [first, ...others] = batches([[request], ...added], Math.min(POSTED_AT_ONCE, this.network.parameters.max_operations), MAX_STEP_BYTES);
    const post = (batch) => this.#require(batch.flat(), { uniqueSalts: steps.filter((step, at) => step.unique && batch.includes(added[at])).map((step) => step.salt) });
    await post(first);
    try {
      for (const batch of others) await post(batch);
    } catch (error) {
      await this.reject({ id: approval }, [], "interrupted").catch(() => {}); // Otherwise it is listed as incomplete.
      throw error;
    }
  }

  /** Rejects these steps, or the whole request if there are none. */
  reject(request, steps, reason) {
    return this.#decide(request.id, false, steps, reason);
  }

  /** Signs the steps that were shown, and executes them. Returns each one's outcome, or null if more keys must sign. */
  async approve({ id: approval, status, steps }, acceptedRisk = "") {
    if (status !== "approved") await this.#decide(approval, true, steps, "", acceptedRisk);
    const { request } = await get("views/approval", { approval, after: "ffff" });
    if (request.status === "waiting") return null;
    const outcomes = new Map();
    for (let left = steps; left.length;) { // One step may deliver what a refused one needs.
      const found = await this.submit(left.map((step) => [encodeOperation("execute_approved", { approval, by: this.by, step: step.number, keys: request.signed }), ...step.operations]));
      left.forEach((step, at) => outcomes.set(step, found[at]));
      const refused = left.filter((step) => outcomes.get(step).code !== "ok");
      left = refused.length < left.length ? refused : [];
    }
    return [...outcomes.values()];
  }
}
