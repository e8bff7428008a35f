// Everything that needs attention: a summary on the overview, and the whole list of one kind.

import { address, at } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, link, reference, text } from "../links.js";
import { empty, heading, mark, section, table } from "../parts.js";
import { amount, number, said, t, time } from "../words.js";
import { waitingDrafts } from "./drafts.js";
import { refusedMessages } from "./instructions.js";

const MARKS = { critical: "bad", warning: "warn", notice: "wait" };

export default async function ({ id, signal }) {
  const title = id ? said("attention", id) : t("overview.attention");
  const body = id ? section("", () => get("attention", { kind: id, limit: 1000 }), itemTable, { live: signal }) : section("", readAlerts, alerts, { live: signal });
  return { title, body: [heading(id && link(address("attention"), t("overview.attention")), title), await body] };
}

/** The health of nodes, drafts and refused messages have no past, so a past state shows the ledger's items alone. */
export const readAlerts = () => Promise.all([get("attention"), ...(at() ? [] : [get("validators/health"), waitingDrafts(), refusedMessages()])]);

export function alerts([{ lines, is_own_only }, health, drafts, messages]) {
  const nodes = health ? [...(health.ok ? [] : [[health.node, health.state]]), ...health.unheard.map((name) => [name, "unheard"])] : [];
  const rows = [
    nodes.length > 0 && alert(address("network"), t("overview.nodes"), "bad", number(nodes.length), nodes.map(([name, state]) => [text(name), ": ", said("health", state)])),
    ...lines.map((group) => alert(address("attention", group.kind), said("attention", group.kind), MARKS[group.severity],
      group.is_complete ? number(group.count) : group.count ? `${number(group.count)}+` : "?", [
        ...group.items.map(summary),
        !group.is_complete && t("overview.incomplete"),
        group.count > group.items.length && link(address("attention", group.kind), t("overview.more", { count: number(group.count - group.items.length) })),
      ])),
    messages?.rows.length > 0 && alert(address("exceptions"), t("messages"), "warn", `${number(messages.rows.length)}${messages.more ? "+" : ""}`),
    drafts?.lines.length > 0 && alert(address("drafts"), t("overview.drafts"), "wait", number(drafts.lines.length)),
  ].filter(Boolean);
  return rows.length ? h("ul", { class: "plain alerts" }, rows) : nothing(is_own_only);
}

const nothing = (isOwnOnly) => empty(mark("good", isOwnOnly ? t("overview.nothing_own") : t("overview.nothing")));

const alert = (target, title, kind, count, details = []) =>
  h("li", {}, h("div", {}, link(target, title), mark(kind, count)), h("div", { class: "details" }, details.filter(Boolean).map((each) => h("div", {}, each))));

/** The object of an item, as a link. The desk of a party is already linked by its name. */
const subject = (item) => (item.target === "party" ? text(item.title) : reference(item.target, item.id, item.title ? text(item.title) : said("target", item.target)));
const sum = (item) => (Number(item.amount) ? amount(item.amount, item.asset) : item.asset && h("span", { class: "unit" }, item.asset));

/** A regulatory order without a party covers all holders of its asset, or else the whole market. */
const party = (item) => (item.party ? account(item, "party") : item.target === "order" && (item.asset ? t("order.all_holders") : t("order.whole_market")));

const summary = (item) =>
  [subject(item), party(item) && [party(item), item.counterparty && [item.target === "order" ? ` (${t("authority")}: ` : " → ", account(item, "counterparty"), item.target === "order" && ")"]], sum(item)]
    .filter(Boolean).map((each, place) => [place > 0 && " · ", each]);

function itemTable({ lines: [group], is_own_only }) {
  if (!group) return nothing(is_own_only);
  const columns = [
    { head: t("about"), cell: subject, by: (item) => item.title },
    { head: t("party"), cell: party, by: (item) => item.party_name ?? "" },
    { head: group.items[0]?.target === "order" ? t("authority") : t("counterparty"), cell: (item) => item.counterparty && account(item, "counterparty"), by: (item) => item.counterparty_name ?? "" },
    { head: t("amount"), cell: sum, by: (item) => item.amount, number: true },
    { head: t("obligations.since"), cell: (item) => item.since_at && time(item.since_at, { seconds: false }), by: (item) => item.since_at },
    { head: t("until"), cell: (item) => item.deadline_at && time(item.deadline_at, { seconds: false }), by: (item) => item.deadline_at },
  ];
  return [
    (!group.is_complete || group.count > group.items.length) && h("p", { class: "notice" }, t("overview.incomplete")),
    table({ caption: said("attention", group.kind), saves: true, rows: group.items, columns: columns.filter((column) => group.items.some(column.cell)) }),
  ];
}
