// The open obligations of a party, on its desk and in its statement.

import { h } from "../dom.js";
import { account, asset, short } from "../links.js";
import { empty, table } from "../parts.js";
import { amount, said, t, time } from "../words.js";

export const obligationTable = ({ rows, more = null }) =>
  rows.length || more ? table({
    caption: t("obligations"),
    rows,
    more,
    columns: [
      { head: t("obligations.since"), cell: (line) => time(line.since_at, { seconds: false }), by: (line) => line.since_at },
      { head: t("obligations.debtor"), cell: (line) => account(line, "debtor") },
      { head: t("obligations.creditor"), cell: (line) => [account(line, "creditor"), line.is_for_customer && h("span", { class: "why" }, t("obligations.customer"))] },
      { head: t("asset"), cell: (line) => asset(line.asset), by: (line) => line.asset },
      { head: t("amount"), cell: (line) => amount(line.amount), by: (line) => line.amount, number: true },
      { head: t("about"), cell: (line) => [said("debt", line.cause), " ", short(line.obligation)], by: (line) => line.cause },
    ],
  }) : empty(t("obligations.none"));
