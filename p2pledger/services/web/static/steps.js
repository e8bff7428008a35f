// The way of a block, or of a transaction in it, to final: the time of each step, and how long it took.

import { h } from "./dom.js";
import { timeline } from "./parts.js";
import { duration, said, t, time } from "./words.js";

/** A moment to the millisecond, with how much later it is than the one before. */
export function timed(moment, before) {
  const since = Date.parse(moment) - Date.parse(before);
  return [time(moment, { exact: true }), since > 0 && h("span", { class: "since" }, `+${duration(since)}`)];
}

export function blockSteps(steps) {
  const [first, last] = [steps[0], steps.at(-1)];
  return [
    timeline(steps.map((step, place) => ({ name: said("step", step.step), state: "done", time: timed(step.time, steps[place - 1]?.time) }))),
    h("p", { class: "why" }, last.step === "final" ? t("steps.took", { time: duration(Date.parse(last.time) - Date.parse(first.time)) }) : t("steps.unknown")),
  ];
}
