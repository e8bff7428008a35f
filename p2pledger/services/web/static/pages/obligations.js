// The open obligations of a party, on its desk and in its statement.

import { h } from "../dom.js";
import { account, namedAsset, reference, referenced, short } from "../links.js";
import { empty, table } from "../parts.js";
import { amount, said, t, time } from "../words.js";

/** Cause -> the kind of object in the reference, where that has a page. */
const OBJECTS = { collateral: "contract", contract: "contract", repo: "repo" };

export const obligationTable = ({ rows, more = null }) =>
  rows.length || more ? table({
    caption: t("obligations"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("obligations.since"), cell: (line) => time(line.since_at, { seconds: false }), by: (line) => line.since_at },
      { head: t("obligations.debtor"), cell: (line) => account(line, "debtor") },
      { head: t("obligations.creditor"), cell: (line) => [account(line, "creditor"), line.is_for_customer && h("span", { class: "why" }, t("obligations.customer"))] },
      { head: t("asset"), cell: (line) => namedAsset(line), by: (line) => line.asset },
      { head: t("amount"), cell: (line) => amount(line.amount), by: (line) => line.amount, number: true },
      { head: t("about"), cell: (line) => [line.reference_name ? [said("debt", line.cause), " ", referenced("market", line)] : reference(OBJECTS[line.cause], line.reference, said("debt", line.cause)), h("span", { class: "why" }, short(line.obligation))], by: (line) => line.cause },
    ],
  }) : empty(t("obligations.none"));
