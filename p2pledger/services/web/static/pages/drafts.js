// Drafts that wait for signatures; and one of them, to read, sign and send.

import { address, at, go, here, reload } from "../address.js";
import { get, getBytes, part, send, token } from "../api.js";
import { h } from "../dom.js";
import { canSign, signatureFor, signer } from "../keys.js";
import { account, keyHolder, link, short, text } from "../links.js";
import { acting, block, empty, failure, heading, keyChooser, mark, pages, record, save, section, table } from "../parts.js";
import { Description } from "../signing/description.js";
import { lookUp } from "../signing/lookup.js";
import { decodeOperation } from "../signing/operations.js";
import { isReplacing } from "../signing/replaced.js";
import { number, said, t, time } from "../words.js";
import { operationBlocks } from "./transaction.js";

/** A smaller `valid_until` is a height. */
const MIN_DEADLINE_MS = 2 ** 40;

export default async function ({ page, id }) {
  return page === "drafts" || !id ? all() : one(id).catch(unknownDraft);
}

/** Drafts are no part of the ledger: they have no past. */
export const waitingDrafts = (who = "") => get("drafts", { who, at: "" });

const missing = (draft) => draft.signers.filter((each) => !each.has_signed);
const waitsForReader = (draft) => missing(draft).some((each) => each.keys.includes(signer()?.key));
const state = (draft) =>
  draft.is_complete ? mark("good", t("draft.complete")) : waitsForReader(draft) ? mark("warn", t("draft.yours")) : mark("wait", t("draft.waiting"));

export const draftTable = ({ lines }) =>
  lines.length ? table({
    caption: t("menu.drafts"),
    rows: lines,
    columns: [
      { head: t("draft"), cell: (draft) => link(address("draft", draft.id), short(draft.id)) },
      { head: t("operations"), cell: (draft) => draft.operations.map((each) => said("operation", each.operation)).join(", ") },
      { head: t("draft.proposer"), cell: (draft) => account(draft, "proposer") },
      { head: t("draft.missing"), cell: (draft) => missing(draft).map((each) => h("div", {}, account(each))) },
      { head: t("state"), cell: state },
    ],
  }) : empty(t("draft.none"));

const postedTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("draft.posted"),
    rows,
    more,
    columns: [
      { head: t("draft"), cell: ({ draft }) => link(address("posted_draft", draft.id), short(draft.id)) },
      { head: t("operations"), cell: (line) => text(line.description) },
      { head: t("draft.proposer"), cell: ({ draft }) => account(draft, "by") },
      { head: t("draft.missing"), cell: ({ draft }) => draft.missing.map((each, place) => h("div", {}, text(draft.missing_names?.[place] || each))) },
    ],
  }) : empty(t("draft.posted.none"));

function upload(label) {
  const result = h("div", {});
  const chosen = acting(result, async ({ files: [file] }) => {
    if (file) go(address("draft", (await send("POST", "drafts", {}, file)).id));
  });
  return [h("label", {}, label, h("input", { type: "file", name: "draft", onchange: chosen })), result];
}

async function all() {
  return {
    title: t("menu.drafts"),
    body: [
      heading("", t("menu.drafts")),
      h("div", { class: "sections" },
        await section(t("draft.waiting"), waitingDrafts, draftTable, { wide: true }),
        await section(t("draft.posted"), () => pages("posted-drafts"), postedTable, { wide: true }),
        block(t("draft.add"), h("div", { class: "fields" }, h("p", {}, t("draft.about")), upload(t("draft.file"))), { wide: true })),
    ],
  };
}

/** Returns operations whose references to records begin with the records' terms. */
async function withSummaries(operations) {
  const records = await lookUp("records", operations.flatMap(({ fields }) => Object.values(fields)).filter((value) => typeof value === "string" && /^[0-9a-f]{64}$/.test(value)));
  const explained = ([name, value]) => [name, records.has(value) ? `${records.get(value).summary} (${value})` : value];
  return operations.map((each) => ({ ...each, fields: Object.fromEntries(Object.entries(each.fields).map(explained)) }));
}

/** The page of a draft that is gone, or hidden from this reader. A closed network does not say which. */
export function unknownDraft(error) {
  if (error.code !== "unknown_draft") throw error;
  const advice = [signer() && h("p", {}, t("draft.hidden", { name: signer().name })), canSign() && keyChooser()];
  return { title: t("draft"), body: [heading("", t("draft")), block("", [failure(error), h("div", { class: "fields" }, advice)])] };
}

async function one(id) {
  const draft = await get(`drafts/${part(id)}`, { at: "" });
  const result = h("div", {});
  const changes = { operations: draft.encoded.filter((each) => isReplacing(decodeOperation(each))) };
  const [operations, accounts, words] = await Promise.all([withSummaries(draft.operations), lookUp("accounts", draft.signers.map((each) => each.account)), !at() && Description.of([changes])]);
  const clerks = (line) => line.keys.length + line.signed_keys.length > 1 &&
    line.signed_keys.map((key) => h("span", { class: "why" }, t("request.signed_by"), " ", keyHolder(key, accounts.get(line.account)?.key_names)));
  const download = acting(result, async () => save(await getBytes(`drafts/${draft.id}/file`), `${draft.id.slice(0, 16)}.draft`));
  return {
    title: `${t("draft")} ${draft.id.slice(0, 12)}`,
    body: [
      heading(t("draft"), short(draft.id), state(draft)),
      h("div", { class: "sections" },
        operationBlocks(operations),
        changes.operations.length > 0 && block(t("draft.changes"), words ? words.step(changes) : link(here({ at: null }), t("past.leave")), { wide: true }),
        block(t("draft.signatures"), [
          record(draft.signers.map((each) => [account(each), [each.has_signed ? mark("good", t("draft.signed")) : mark("wait", t("not_yet")), clerks(each)]])),
          actions(draft),
        ]),
        block(t("draft.terms"), record([
          [t("draft.proposer"), account(draft, "proposer")],
          [t("draft.fee"), [number(draft.max_fee), " · ", account(draft, "fee_payer")]],
          draft.valid_until >= MIN_DEADLINE_MS
            ? [t("draft.deadline"), time(new Date(draft.valid_until).toISOString())]
            : [t("draft.valid_until"), number(draft.valid_until)],
          [t("identifier"), h("code", {}, draft.id)],
        ])),
        !draft.is_complete && block(t("draft.elsewhere"), h("div", { class: "fields" },
          h("p", {}, t("draft.elsewhere.how"), " ", h("code", {}, "p2pledger draft sign")),
          h("button", { type: "button", onclick: download }, t("draft.download")), result,
          upload(t("draft.signed_file"))), { wide: true })),
    ],
  };
}

/** Says why the reader's key has nothing to sign. `isAsked`: it is a key of one of the draft's signers. */
export const whyNotYours = (isAsked) =>
  h("p", { class: isAsked ? "why" : "notice" }, isAsked ? t("draft.not_yours", { name: signer().name }) : t("draft.wrong_key", { name: signer().name }));

function actions(draft) {
  const path = `drafts/${draft.id}`;
  const result = h("div", { role: "status" });
  const button = (name, kind, work) => h("button", { type: "button", name, class: kind, onclick: acting(result, work) }, t(`draft.${name}`, { name: signer()?.name }));
  const sign = async () => {
    await send("POST", `${path}/signatures`, { key: signer().key, signature: await signatureFor(draft.id) });
    reload();
  };
  const submit = async () => {
    const outcome = await send("POST", `${path}/submission`).catch((error) => {
      if (error.code !== "already_booked" || !confirm(`${error.message}\n\n${t("draft.separate.sure")}`)) throw error;
      return send("POST", `${path}/submission`, { separate: true });
    });
    if (outcome.state === "final") return go(address("transaction", outcome.id, { at: null }), { replace: true });
    return h("p", { class: "notice" }, outcome.state === "pending" ? t("draft.pending") : text(outcome.reason));
  };
  const decline = async () => {
    if (!confirm(t("draft.decline.sure"))) return;
    await send("DELETE", path);
    go(address("drafts"), { replace: true });
  };
  const needsKey = !draft.is_complete && !waitsForReader(draft);
  return h("div", { class: "fields" },
    needsKey && signer() && whyNotYours(draft.signers.some((each) => [...each.keys, ...each.signed_keys].includes(signer().key))),
    needsKey && (canSign() ? keyChooser() : h("p", { class: "why" }, t("problem.cannot_sign"))),
    h("div", { class: "buttons" },
      waitsForReader(draft) && button("sign", "first", sign),
      draft.is_complete && button("send", "first", submit),
      token() && button("decline", null, decline)),
    result);
}
