// A draft that is posted on the ledger, to read, sign or decline.

import { reload } from "../address.js";
import { Problem, get, part } from "../api.js";
import { h } from "../dom.js";
import { canSign, signer } from "../keys.js";
import { account, short, text, visible } from "../links.js";
import { acting, block, following, heading, keyChooser, mark, record } from "../parts.js";
import { mayAnswer } from "../signing/answer.js";
import { Description } from "../signing/description.js";
import { lookUp } from "../signing/lookup.js";
import { contentId, decodeOperation, encodeOperation } from "../signing/operations.js";
import { review } from "../signing/review.js";
import { pendingSteps } from "../signing/sender.js";
import { said, t, time } from "../words.js";
import { unknownDraft, whyNotYours } from "./drafts.js";

const MARKS = { open: "wait", executed: "good", declined: "bad", expired: "plain" };

export default async function ({ id, signal }) {
  const show = (answer) => ({ title: `${t("draft")} ${id.slice(0, 12)}`, body: following(signal, () => read(id), view, answer) });
  return read(id).then(show, unknownDraft);
}

/** Returns a draft with its accounts, and its operations in words. Throws unless they hash to its identifier. */
async function read(id) {
  const draft = await get("views/posted_draft", { draft: id });
  if (draft.status === "open" && contentId("pd1", "post_draft", draft) !== id.toLowerCase()) throw new Problem({ code: "unverified", detail: id });
  const [words, accounts] = await Promise.all([Description.of([draft]), lookUp("accounts", [draft.by, ...draft.signed, ...draft.missing])]);
  const requested = [];
  for (const each of draft.status === "open" ? draft.missing : []) {
    if (isOwn(accounts.get(each)) && await awaitsApproval(draft, each)) requested.push(each);
  }
  return { draft, requested, describe: () => words.step(draft), accounts: Object.fromEntries(accounts) };
}

const isOwn = ({ policy }) => mayAnswer() && Boolean(policy?.keys.some(([key]) => key === signer().key));

/** Returns whether an account's signature is a pending step. A closed network tells only the account's own firm. */
async function awaitsApproval(draft, by) {
  const firsts = (await pendingSteps(by)).map((step) => decodeOperation(step.operations[0]));
  return firsts.some(({ name, fields }) => ["sign_draft", "execute_draft"].includes(name) && fields.draft === draft.id);
}

function view({ draft, requested, describe, accounts }) {
  const isOpen = draft.status === "open";
  const missing = (id) => (isOpen ? mark("wait", requested.includes(id) ? t("work.requested") : t("not_yet")) : mark("plain", t("no")));
  const signature = (id) => [account(accounts[id]), draft.signed.includes(id) ? mark("good", t("draft.signed")) : missing(id)];
  return [
    heading(t("draft.posted"), short(draft.id), mark(MARKS[draft.status], said("posted", draft.status))),
    h("div", { class: "sections" },
      block(t("operations"), isOpen ? describe() : draft.about.map((each) => said("operation", each)).join(", "), { wide: true }),
      block(t("draft.signatures"), [record([...draft.signed, ...draft.missing].map(signature)), isOpen && actions(draft, accounts)]),
      block(t("draft.terms"), record([
        [t("draft.proposer"), account(draft, "by")],
        [t("draft.deadline"), time(draft.expires_at)],
        [t("draft.declined_by"), draft.status === "declined" ? account(draft, "ended_by") : null],
        [t("review.reason"), text(visible(draft.reason))],
        [t("identifier"), h("code", {}, draft.id)],
      ]))),
  ];
}

/**
 * Returns the step by which an account signs. The last signer executes the draft. Null if the clerk gives up.
 *
 * Unless she declares a separate deal, its salt is that of the draft. Each approval then looks for a repeat again.
 */
async function signing(draft, by) {
  const { draft: { missing }, warning } = await get(`posted-drafts/${part(draft.id)}`, { by });
  if (warning && !confirm(`${warning}\n\n${t("draft.separate.sure")}`)) return null;
  const fields = { draft: draft.id, by };
  const operations = missing.length > 1 ? [encodeOperation("sign_draft", fields)] : [encodeOperation("execute_draft", fields), ...draft.operations];
  return { operations, ...(!warning && { salt: draft.id.slice(0, 32) }) };
}

const declining = (draft, by) => ({ operations: [encodeOperation("decline_draft", { draft: draft.id, by, reason: "" })] });

function actions(draft, accounts) {
  const result = h("div", {});
  const own = (ids) => ids.filter((id) => isOwn(accounts[id]));
  const [signers, [decliner]] = [own(draft.missing), own([...draft.missing, ...draft.signed, draft.by])];
  const button = (action, by, build, kind) => h("button", { type: "button", name: action, class: kind, onclick: acting(result, async () => {
    const step = await build(draft, by);
    if (step && await review(action, [{ by, steps: [{ ...step, number: 1 }] }])) reload();
  }) }, said("act", action), signers.length > 1 && [": ", text(accounts[by].account_name ?? by.slice(0, 12))]);
  return h("div", { class: "fields" },
    !signers.length && [mayAnswer() && whyNotYours(Boolean(decliner)), canSign() ? keyChooser() : h("p", { class: "why" }, t("problem.cannot_sign"))],
    h("div", { class: "buttons" }, signers.map((by) => button("sign_draft", by, signing, "first")), decliner && button("decline_draft", decliner, declining, null)),
    result);
}
