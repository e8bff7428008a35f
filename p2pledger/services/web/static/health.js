// Warns on every page while a validator is missing, the network has stopped, or this explorer's node or server is down.

import { credentials } from "./api.js";
import { h, renew } from "./dom.js";
import { announceChange } from "./live.js";
import { said, t } from "./words.js";

const EVERY_MS = 2000;
const TIMEOUT_MS = 8000;
/** The states in which no news can reach the page, each with a warning of its own. */
const HALTED = ["connecting", "no_answer", "no_server"];
const banner = h("div", { class: "unhealthy", role: "alert" });
let health = { ok: true };

/** The banner in the present language. It is empty while all is well. */
export function healthBanner() {
  const { ok, state, unheard } = health;
  const isHalted = HALTED.includes(state);
  const warning = !ok && (isHalted ? t(`halted.${state}`) : t("health.warning", { state: said("health", state) }));
  const missing = unheard && t("health.missing", { names: unheard.join(", ") });
  document.body.toggleAttribute("data-halted", isHalted);
  renew(banner, Boolean(warning || missing) && h("p", {}, warning && h("strong", {}, warning, " "), missing, ok && [" ", t("health.running")]));
  return banner;
}

async function readHealth() {
  try {
    const answer = await (await fetch("health", { headers: credentials(), signal: AbortSignal.timeout(TIMEOUT_MS) })).json();
    return answer.state ? answer : health; // A busy server says nothing about its node.
  } catch {
    return { ok: false, state: "no_server" };
  }
}

export async function watchHealth() {
  const before = health;
  if (!document.hidden) health = await readHealth();
  healthBanner();
  if (String([health.ok || health.state, health.unheard]) !== String([before.ok || before.state, before.unheard])) announceChange();
  setTimeout(watchHealth, EVERY_MS);
}
