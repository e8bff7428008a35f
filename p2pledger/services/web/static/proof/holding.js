// Checks a file that proves what an account held after one block (docs/reference/protocol/proofs.md).

import { hexOf, join } from "./bytes.js";
import { Fields } from "./fields.js";
import { checkFinality } from "./finality.js";
import { Refused } from "./refused.js";
import { ACCOUNTS, ASSETS, HOLDINGS, INSTRUMENTS, OWNERS, provedRow } from "./rows.js";

const MIRROR = 1n;

/** Flags of accounts and assets that stand in the way of *unencumbered*, with the words that say why. */
const ACCOUNT_FLAGS = { 1: "ordered_account", 2: "omnibus" };
const ASSET_FLAGS = { 1: "ordered_asset", 2: "inactive", 32: "quarantined" };

/** What a file proves. Amounts are in smallest units; `obstacles` name what makes none of it unencumbered. */
export function checkHolding(data, genesisHash) {
  const fields = Fields.of(data, "holding proof", 5, 1n);
  const finality = checkFinality(fields.bytes(), genesisHash);
  const [account, asset, proofs] = [fields.bytes(32), fields.bytes(16), fields.blobs()];
  if (proofs.length !== 6) throw new Refused("malformed", `a holding proof carries 6 rows, not ${proofs.length}`);

  const read = (place, table, key, count) => {
    const row = provedRow(finality.header.parentStateRoot, proofs[place], table, key);
    return row && Fields.of(row, "row", count + 1, 1n);
  };
  const owner = read(3, OWNERS, account, 5)?.bytes(32) ?? account;
  const ownerFlags = read(4, ACCOUNTS, owner, 2)?.integer() ?? 0n;
  const assetRow = read(0, ASSETS, asset, 7);
  const accountRow = read(2, ACCOUNTS, account, 2);
  if (!assetRow || !accountRow) throw new Refused("unknown_holding", "the asset or the account is proved not to exist");
  const holding = read(1, HOLDINGS, join(asset, account), 2);
  const instrument = read(5, INSTRUMENTS, asset, 11);

  const assetFlags = assetRow.integer();
  assetRow.integer();
  const decimals = Number(assetRow.integer());
  assetRow.bytes(32);
  assetRow.integer();
  assetRow.integer();
  const name = assetRow.text();
  instrument?.integer();
  const isMirror = instrument?.integer() === MIRROR;
  const named = (words, flags) => Object.keys(words).filter((flag) => flags & BigInt(flag)).map((flag) => words[flag]);
  return {
    ...finality,
    height: finality.header.height - 1n,
    account: hexOf(account),
    asset: new TextDecoder().decode(asset).replace(/^(.*?)\0*(.{4})$/s, "$1@$2").replaceAll("\0", ""),
    name,
    decimals,
    free: holding?.integer() ?? 0n,
    encumbered: holding?.integer() ?? 0n,
    obstacles: [
      ...named(ASSET_FLAGS, assetFlags),
      ...named(ACCOUNT_FLAGS, accountRow.integer()),
      ...(ownerFlags & 1n ? ["ordered_owner"] : []),
      ...(isMirror ? ["mirror"] : []),
    ],
  };
}
