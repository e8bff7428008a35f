// How the states of instructions, orders and the like are shown: always a sign, a word, and only then a colour.

import { mark } from "./parts.js";
import { said, t } from "./words.js";

/** Codes of instructions that only wait for their time. */
const IN_TIME = new Set(["", "FUTU", "CYCL"]);

export const isOpen = (line) => line.settlement !== "settled" && !["cancelled", "rejected"].includes(line.processing);

/** Whether somebody has to do something about an instruction, so that it settles. */
export const needsSomebody = (line) => isOpen(line) && (line.settlement === "failing" || !IN_TIME.has(line.code));

export function instructionState(line) {
  if (line.settlement === "settled") return mark("good", t("state.settled"));
  if (!isOpen(line)) return mark("plain", said("state", line.processing));
  if (line.settlement === "failing") return mark("bad", t("state.failing"));
  if (line.matching !== "matched") return mark("warn", said("state", line.matching));
  return needsSomebody(line) ? mark("warn", t("state.stopped")) : mark("wait", t("state.pending"));
}

const TRADE_STATES = { settled: "good", failing: "bad", unmatched: "warn", pending: "wait", partly_settled: "wait", open_unknown: "wait" };

/** The status of a whole trade, or of one of its pieces. */
export const tradeState = (status) => mark(TRADE_STATES[status] ?? "plain", said("state", status));

const ORDER_STATES = { standing: "warn", executed: "good", lifted: "plain", expired: "plain" };

export const orderState = (status) => mark(ORDER_STATES[status] ?? "wait", said("order", status));

const STAGES = {
  good: ["agreed", "allotted", "approved", "completed", "done", "elected", "funded", "passed", "released"],
  bad: ["failed", "forfeited", "lapsed", "no_quorum", "rejected", "stopped", "void"],
  warn: ["seats_vacant"],
  plain: ["cancelled", "expired", "withdrawn"],
};

/** The status of a record of the issuer's services, such as an offering or a sale. */
export const stage = (status) => mark(Object.keys(STAGES).find((kind) => STAGES[kind].includes(status)) ?? "wait", said("stage", status));

export const outcome = (code) => (code === "ok" ? mark("good", t("outcome.ok")) : mark("bad", said("reason", code)));
