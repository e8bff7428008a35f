// One transaction: what was signed, by whom, and what became of it.

import { get, part } from "../api.js";
import { h } from "../dom.js";
import { account, accounts, block as blockLink, short, text, visible } from "../links.js";
import { block, heading, pages, record, section } from "../parts.js";
import { outcome } from "../states.js";
import { blockSteps } from "../steps.js";
import { said, t } from "../words.js";
import { executionTable } from "./books.js";
import { callEffects } from "./calls.js";

export default async function ({ id }) {
  const answer = await get(`transactions/${part(id)}`);
  const executions = await pages(`transactions/${answer.id}/executions`);
  const { transaction } = answer;
  const isDone = answer.code === "ok";
  const hasCalls = isDone && transaction?.operations.some((each) => each.operation === "call_application");
  const effects = hasCalls && await section(t("menu.application"), () => get(`application/transactions/${answer.id}`), callEffects, { wide: true });
  return {
    title: t("transaction.title", { id: id.slice(0, 12) }),
    body: [
      heading(t("transaction"), short(answer.id), outcome(answer.code), h("span", {}, t("block"), " ", blockLink(answer.block.height))),
      h("div", { class: "sections" },
        !isDone && h("section", { class: "notice bad", "aria-label": t("transaction.refused") },
          h("h2", {}, t("transaction.refused")),
          h("p", {}, text(answer.reason)),
          answer.rule && h("p", {}, t("rule"), ": ", text(answer.rule)),
          transaction?.refused_operation !== null && transaction && h("p", {}, t("transaction.refused_at", { number: transaction.refused_operation + 1 }))),
        block(t("transaction.way"), blockSteps(answer.steps)),
        transaction && block(t("transaction.who"), record([
          [t("paid_by"), account(transaction, "fee_payer")],
          [t("signers"), answer.signed_for.length ? accounts(answer, "signed_for") : null],
          [t("transaction.keys"), transaction.signers.map((key) => h("div", {}, short(key)))],
          [t("identifier"), h("code", {}, answer.id)],
        ])),
        effects,
        executions.rows.length > 0 && block(t("book.executions"), executionTable(executions), { wide: true }),
        transaction
          ? operationBlocks(transaction.operations)
          : h("p", { class: "empty" }, t("transaction.of_others"))),
    ],
  };
}

export const operationBlocks = (operations) => operations.map((each, place) =>
  block(`${place + 1}. ${said("operation", each.operation)}`, fieldsOf(each.fields), { wide: place % 2 === 0 && place === operations.length - 1 }));

/** Fields as they were written; lists and records inside stand in their own lines. */
export const fieldsOf = (fields) => record(Object.entries(fields).map(([name, value]) => [said("field", name), written(value, name === "arguments" && "call" in fields)]));

function written(value, isNested = false) {
  if (Array.isArray(value)) return value.length ? value.map((each) => h("div", {}, written(each, isNested))) : "";
  if (value && typeof value === "object") {
    return Object.entries(value).filter(([, each]) => each !== "").map(([name, each], place) => [place ? ", " : "", h("small", {}, said("field", name)), " ", written(each, true)]);
  }
  // The proofs and boxes of a confidential leg, and the bytes of a call beside its text, would fill several screens.
  if (isNested && /^[0-9a-f]{128,}$/.test(value)) return h("details", {}, h("summary", {}, short(value)), text(value));
  return value === "" ? "" : text(visible(value));
}
