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
import { contentId, encodeOperation } from "../signing/operations.js";
import { review } from "../signing/review.js";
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
  return { draft, describe: () => words.step(draft), accounts: Object.fromEntries(accounts) };
}

function view({ draft, describe, accounts }) {
  const isOpen = draft.status === "open";
  const signature = (id) => [account(accounts[id]), draft.signed.includes(id) ? mark("good", t("draft.signed")) : mark(isOpen ? "wait" : "plain", isOpen ? t("not_yet") : t("no"))];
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
  const isOwn = (id) => mayAnswer() && Boolean(accounts[id].policy?.keys.some(([key]) => key === signer().key));
  const [signers, decliner] = [draft.missing.filter(isOwn), [...draft.missing, ...draft.signed, draft.by].find(isOwn)];
  const button = (action, by, build, kind) => h("button", { type: "button", name: action, class: kind, onclick: acting(result, async () => {
    const step = await build(draft, by);
    if (step && await review(action, [{ by, steps: [{ ...step, number: 1 }] }])) reload();
  }) }, said("act", action), signers.length > 1 && [": ", text(accounts[by].account_name ?? by.slice(0, 12))]);
  return h("div", { class: "fields" },
    !signers.length && [mayAnswer() && whyNotYours(Boolean(decliner)), canSign() ? keyChooser() : h("p", { class: "why" }, t("problem.cannot_sign"))],
    h("div", { class: "buttons" }, signers.map((by) => button("sign_draft", by, signing, "first")), decliner && button("decline_draft", decliner, declining, null)),
    result);
}
