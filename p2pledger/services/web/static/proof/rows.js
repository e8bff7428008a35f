// Proves one row of the ledger's state, or that it is not there, under a state root (docs/reference/protocol/state.md).

import { ascii, equal, join } from "./bytes.js";
import { Fields } from "./fields.js";
import { sha256 } from "../vendor/noble.js";
import { Refused } from "./refused.js";

/** The tables that proofs speak of, by number, with the width of their keys. */
export const ACCOUNTS = 1;
export const ASSETS = 2;
export const HOLDINGS = 3;
export const VALIDATORS = 7;
export const OWNERS = 17;
export const INSTRUMENTS = 21;
const KEY_WIDTHS = { [ACCOUNTS]: 32, [ASSETS]: 16, [HOLDINGS]: 48, [VALIDATORS]: 8, [OWNERS]: 32, [INSTRUMENTS]: 16 };

const bitOf = (key, bit) => (key[bit >> 3] >> (7 - (bit & 7))) & 1;

export const taggedHash = (name, data) => sha256(join(ascii(`p2pl.${name}`), data));

/** The row that a proof shows under `root`, which must be the wanted one; null where it shows that there is none. */
export function provedRow(root, data, table, key) {
  const fields = Fields.of(data, "proof", 6, 1n);
  const [provedTable, provedKey] = [fields.integer(), fields.bytes()];
  if (KEY_WIDTHS[provedTable] !== provedKey.length) {
    throw new Refused("wrong_row", `the proof is about a row of table ${provedTable}`);
  }
  const found = fields.optional("leaf", 2);
  const leaf = found && { key: found.bytes(provedKey.length), row: found.bytes() };
  const path = fields.list((item) => {
    const step = new Fields(item, "step", 2);
    return { bit: step.integer(), sibling: step.bytes(32) };
  });
  const tables = fields.blobs(32);
  if (tables.length !== 6 || !equal(rootOf(Number(provedTable), provedKey, leaf, path, tables), root)) {
    throw new Refused("bad_proof", "the proof does not lead to the state root");
  }
  if (provedTable !== BigInt(table) || !equal(provedKey, key)) {
    throw new Refused("wrong_row", "the proof shows a different row than the one required");
  }
  return leaf && equal(leaf.key, key) ? leaf.row : null;
}

/** The state root to which the hashes of a proof lead; nothing where its steps are out of order or beside the key. */
function rootOf(table, key, leaf, path, tables) {
  if (!leaf && path.length) return [];
  let hash = leaf ? sha256(join([2, table], leaf.key, leaf.row)) : new Uint8Array(32);
  let below = 8 * key.length;
  for (const { bit, sibling } of path) {
    const place = Number(bit);
    if (place >= below || bitOf(key, place) !== bitOf(leaf.key, place)) return [];
    below = place;
    const sides = bitOf(key, place) ? [sibling, hash] : [hash, sibling];
    hash = sha256(join([3, place >> 8, place & 255], ...sides));
  }
  hash = sha256(join([0], hash));
  tables.forEach((sibling, height) => {
    hash = sha256(join([1], ...((table >> height) & 1 ? [sibling, hash] : [hash, sibling])));
  });
  return hash;
}
