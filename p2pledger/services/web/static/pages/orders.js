// Orders of authority: freezes, clawbacks, forced transfers and releases, and what became of each.

import { address } from "../address.js";
import { h } from "../dom.js";
import { account, asset, link, namedAsset, short, text } from "../links.js";
import { Problem } from "../api.js";
import { block, empty, heading, pages, record, table, timeline } from "../parts.js";
import { orderState } from "../states.js";
import { number, said, t, time } from "../words.js";

export default async function ({ page, id }) {
  return page === "orders" || !id ? all() : one(id);
}

/** An order that names no party or account covers all holders, and one that names no asset covers all assets. A market stop names none. */
export function orderScope({ line, lifts }) {
  if (lifts) return link(address("order", lifts), short(lifts));
  if (!line.party && !line.account && !line.asset) return t("order.whole_market");
  const holders = line.party ? account(line, "party") : line.account ? account(line) : t("order.all_holders");
  return [holders, ", ", line.asset ? asset(line.asset) : t("order.all_assets")];
}

async function all() {
  const { rows, more } = await pages("orders");
  const body = rows.length ? table({
    caption: t("menu.orders"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("order"), cell: ({ line }) => link(address("order", line.id), said("power", line.power)), by: ({ line }) => line.power },
      { head: t("over"), cell: orderScope },
      { head: t("authority"), cell: ({ line }) => account(line, "authority"), by: ({ line }) => line.authority_name ?? "" },
      { head: t("entered"), cell: (each) => time(each.entered_at, { seconds: false }), by: (each) => each.entered_at },
      { head: t("state"), cell: ({ line }) => orderState(line.status), by: ({ line }) => line.status },
    ],
  }) : empty(t("orders.none"));
  return { title: t("menu.orders"), body: [heading("", t("menu.orders")), block("", body)] };
}

async function one(id) {
  const found = await find((await pages("orders")), id);
  const { line } = found;
  const steps = [
    { name: t("order.entered"), state: "done", time: time(found.entered_at), note: [account(line, "authority"), " · ", t("approved_by"), " ", account(line, "approver")] },
    line.appeals > 0 && { name: t("order.appealed"), state: "done", note: t("order.appeals", { count: line.appeals }) },
    found.ended_at
      ? { name: said("order", line.status), state: "done", time: time(found.ended_at), note: found.lifted_by && [t("lifted_by"), " ", link(address("order", found.lifted_by), short(found.lifted_by))] }
      : { name: t("order.stands"), state: "open", note: line.expires_at && [t("expires"), " ", time(line.expires_at)] },
  ].filter(Boolean);
  return {
    title: `${said("power", line.power)} ${id.slice(0, 8)}`,
    body: [
      heading(t("order"), said("power", line.power), orderState(line.status)),
      h("div", { class: "sections" },
        block(t("order.way"), timeline(steps)),
        block(t("order.what"), record([
          [t("over"), !line.party && !line.account && !found.lifts ? orderScope(found) : null],
          [t("party"), line.party && account(line, "party")],
          [t("account"), line.account && account(line)],
          [t("asset"), line.asset ? namedAsset(line) : (line.party || line.account) && t("order.all_assets")],
          [t("amount"), Number(line.quantity) === 0 ? (line.power === "release" ? null : t("all")) : number(line.quantity)],
          [t("lifts"), found.lifts && link(address("order", found.lifts), short(found.lifts))],
          [t("rule"), text(line.rule)],
          [t("document"), /[^0]/.test(line.document) ? h("code", {}, line.document) : null],
          [t("identifier"), h("code", {}, line.id)],
        ]))),
    ],
  };
}

async function find(page, id) {
  for (let next = page; next; next = next.more && (await next.more())) {
    const found = next.rows.find(({ line }) => line.id.startsWith(id));
    if (found) return found;
  }
  throw new Problem({ code: "unknown_order", detail: id });
}
