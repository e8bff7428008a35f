// Warns on every page while the node behind this explorer is not healthy.

import { h, renew } from "./dom.js";
import { said, t } from "./words.js";

const EVERY_MS = 5000;
const banner = h("div", { class: "unhealthy", role: "alert" });
let state = "";

/** The banner in the present language. It is empty while the node is healthy. */
export function healthBanner() {
  renew(banner, state !== "" && h("p", {}, t("health.warning", { state: said("health", state) })));
  return banner;
}

/** A web process that does not answer is reported by the pages themselves. */
export async function watchHealth() {
  const told = document.hidden ? null : await fetch("health").then((response) => response.json()).catch(() => null);
  if (told?.state) state = told.ok ? "" : told.state;
  healthBanner();
  setTimeout(watchHealth, EVERY_MS);
}
