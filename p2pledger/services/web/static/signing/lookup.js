// Asks the node for the records that operations name.

import { get } from "../api.js";

const LOOKED_UP_AT_ONCE = 50;
/** Their names are longer, and proxies limit an address. */
const AMENDMENTS_AT_ONCE = 15;

/** Returns a map of the accounts, assets, instructions, drafts or other records that the node knows. */
export async function lookUp(kind, identifiers) {
  const [wanted, found] = [[...new Set(identifiers)].filter(Boolean), new Map()];
  while (wanted.length) {
    const answer = await get("lookup", { [kind]: wanted.splice(0, kind === "amendments" ? AMENDMENTS_AT_ONCE : LOOKED_UP_AT_ONCE).join(",") });
    for (const line of answer[kind]) found.set(line.id ?? line.account ?? line.asset, line);
  }
  return found;
}
