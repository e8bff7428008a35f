// The settlement penalties that a party pays and receives, on its desk.

import { h } from "../dom.js";
import { account, instruction } from "../links.js";
import { empty, table } from "../parts.js";
import { amount, said, t } from "../words.js";

const isCharged = (line) => line.penalty.status === "owed" || line.penalty.status === "paid";

function cost({ penalty, estimate }) {
  if (penalty.status !== "pending") return isCharged({ penalty }) && amount(penalty.amount, penalty.money);
  const rate = penalty.rate_days === 1 ? penalty.rate : `${penalty.rate}/${penalty.rate_days}`;
  return estimate === null
    ? h("span", { class: "why" }, t("penalty.no_estimate", { rate }))
    : [h("span", { class: "estimate" }, "≈ ", amount(estimate, penalty.money)), h("span", { class: "why" }, t("penalty.estimate"))];
}

export const penaltyTable = ({ rows, more = null }) =>
  rows.length || more ? table({
    caption: t("penalties"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("day"), cell: (line) => line.penalty.day, by: (line) => line.penalty.day },
      { head: t("instruction"), cell: (line) => instruction(line.penalty.instruction, line.own_reference || line.penalty.reference) },
      { head: t("about"), cell: (line) => said("penalty", line.cause), by: (line) => line.cause },
      { head: t("obligations.debtor"), cell: (line) => account(line.penalty, "debtor") },
      { head: t("obligations.creditor"), cell: (line) => account(line.penalty, "creditor") },
      { head: t("amount"), cell: cost, by: (line) => line.estimate ?? line.penalty.amount, number: true },
      { head: t("penalty.paid"), cell: (line) => isCharged(line) && amount(line.penalty.paid), by: (line) => line.penalty.paid, number: true },
      { head: t("state"), cell: (line) => said("penalty", line.penalty.status), by: (line) => line.penalty.status },
    ],
  }) : empty(t("penalties.none"));
