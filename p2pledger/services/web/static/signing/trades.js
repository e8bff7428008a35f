// Reads an instruction's legs as a clerk does: a quantity of a named security, at a price.

import { h } from "../dom.js";
import { text, visible } from "../links.js";
import { number, t } from "../words.js";
import { decimalOf } from "./operations.js";

const PRICE_DECIMALS = 6;
const scale = (decimals) => 10n ** BigInt(decimals);

/** Returns `{delivery, payment, others}`, or null unless the legs deliver one security. `assets` are from `lookUp`. */
export function splitLegs(legs, assets) {
  const [delivery, ...more] = legs.filter((leg) => !assets.get(leg.asset)?.is_money);
  if (!delivery || more.length || !assets.has(delivery.asset)) return null;
  const payments = legs.filter((leg) => leg !== delivery && leg.giver === delivery.taker && leg.taker === delivery.giver);
  const payment = legs.length === 2 ? legs.find((leg) => leg !== delivery && leg.giver !== delivery.giver) : payments.length === 1 && payments[0];
  return { delivery, payment, others: legs.filter((leg) => leg !== delivery && !(leg === payment && payments.includes(leg))) };
}

/** Returns the settlement amount of one unit. */
export function priceOf({ delivery, payment }, assets) {
  if (!payment || !delivery.amount) return null;
  const [security, money] = [assets.get(delivery.asset), assets.get(payment.asset)];
  const dividend = payment.amount * scale(security.decimals + PRICE_DECIMALS);
  const divisor = delivery.amount * scale(money.decimals);
  const digits = decimalOf((2n * dividend + divisor) / (2n * divisor), PRICE_DECIMALS).replace(/0{1,4}$/, "");
  return h("span", { class: "amount", title: t("trade.price.about") }, dividend % divisor ? "≈" : "", number(digits));
}

export function securityName(asset, assets) {
  const known = assets.get(asset);
  return known?.asset_name && !known.is_money ? text(visible(known.asset_name)) : null;
}
