// Checks Ed25519 signatures as the ledger does: by the rules of ZIP 215 (docs/reference/protocol/encoding.md).
//
// crypto.subtle follows other rules, and a page that came over plain HTTP does not have it.

import { hashes, sha512, verify } from "../vendor/noble.js";

hashes.sha512 = sha512;

/** Whether 64 bytes are this key's signature over a message. */
export function isSignature(key, signature, message) {
  return key.length === 32 && signature.length === 64 && verify(signature, message, key, { zip215: true });
}
