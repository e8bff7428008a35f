// Lists show the state, which finished records leave.

import { get } from "./api.js";
import { h } from "./dom.js";
import { t } from "./words.js";

/** Says that older records are not listed, and how to find them; null if none has retired. */
export async function retiredNote() {
  const { height } = await get("views/retirement");
  return Number(height) > 0 ? h("p", { class: "prose" }, t("retired.note")) : null;
}
