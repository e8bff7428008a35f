// Checks Ed25519 signatures as the ledger does: by the rules of ZIP 215 (docs/reference/protocol/encoding.md).
//
// It only checks. Nothing here is secret, so it need not take the same time for every input.

import { join } from "./bytes.js";
import { sha512 } from "./hashes.js";

const P = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;

const reduced = (n) => ((n % P) + P) % P;

function power(base, exponent) {
  let result = 1n;
  for (let square = reduced(base); exponent; exponent >>= 1n, square = (square * square) % P) {
    if (exponent & 1n) result = (result * square) % P;
  }
  return result;
}

const inverse = (n) => power(n, P - 2n);
const D = reduced(-121665n * inverse(121666n));
const ROOT_OF_MINUS_ONE = power(2n, (P - 1n) / 4n);

// A point is [X, Y, Z, T] with x = X/Z, y = Y/Z, xy = T/Z (RFC 8032, section 5.1.4).

const NEUTRAL = [0n, 1n, 1n, 0n];

function sum([x1, y1, z1, t1], [x2, y2, z2, t2]) {
  const a = ((y1 - x1) * (y2 - x2)) % P;
  const b = ((y1 + x1) * (y2 + x2)) % P;
  const c = (2n * t1 * ((D * t2) % P)) % P;
  const d = (2n * z1 * z2) % P;
  const [e, f, g, h] = [b - a, d - c, d + c, b + a];
  return [reduced(e * f), reduced(g * h), reduced(f * g), reduced(e * h)];
}

const negative = ([x, y, z, t]) => [reduced(-x), y, z, reduced(-t)];

function times(factor, point) {
  let result = NEUTRAL;
  for (let doubled = point; factor; factor >>= 1n, doubled = sum(doubled, doubled)) {
    if (factor & 1n) result = sum(result, doubled);
  }
  return result;
}

const littleEndian = (bytes) => bytes.reduceRight((number, byte) => (number << 8n) | BigInt(byte), 0n);

/** The point of 32 bytes, or null. A y above P and a "negative" zero are let in: ZIP 215 wants that. */
function pointOf(bytes) {
  const number = littleEndian(bytes);
  const y = BigInt.asUintN(255, number) % P;
  const [above, below] = [reduced(y * y - 1n), reduced(D * y * y + 1n)];
  let x = reduced(above * below ** 3n * power(above * below ** 7n, (P - 5n) / 8n));
  const found = reduced(below * x * x);
  if (found === reduced(-above)) x = (x * ROOT_OF_MINUS_ONE) % P;
  else if (found !== above) return null;
  if ((x & 1n) !== number >> 255n) x = reduced(-x);
  return [x, y, 1n, (x * y) % P];
}

const BASE_BYTES = new Uint8Array(32).fill(0x66);
BASE_BYTES[0] = 0x58;
const BASE = pointOf(BASE_BYTES);

/** Whether 64 bytes are this key's signature over a message. */
export function isSignature(key, signature, message) {
  if (key.length !== 32 || signature.length !== 64) return false;
  const first = signature.slice(0, 32);
  const scalar = littleEndian(signature.slice(32));
  const [signer, commitment] = [pointOf(key), pointOf(first)];
  if (scalar >= ORDER || !signer || !commitment) return false;
  const challenge = littleEndian(sha512(join(first, key, message))) % ORDER;
  const rest = sum(times(scalar, BASE), negative(sum(commitment, times(challenge, signer))));
  const [x, y, z] = times(8n, rest);
  return x === 0n && y === z;
}
