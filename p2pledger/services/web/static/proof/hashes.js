// SHA-256 and SHA-512 (FIPS 180-4), because a page that came over plain HTTP has no crypto.subtle.
//
// The constants of both are the first bits behind the point of square and cube roots of the first primes. They are
// worked out here, so that nobody has to compare tables.

import { join } from "./bytes.js";

const PRIMES = [];
for (let n = 2; PRIMES.length < 80; n++) if (PRIMES.every((prime) => n % prime)) PRIMES.push(n);

/** 64 bits behind the point of the root of this degree. */
function fractionOfRoot(prime, degree) {
  const wanted = BigInt(prime) << (64n * degree);
  let root = 0n;
  for (let bit = 1n << 69n; bit; bit >>= 1n) if ((root + bit) ** degree <= wanted) root += bit;
  return BigInt.asUintN(64, root);
}

const START = PRIMES.slice(0, 8).map((prime) => fractionOfRoot(prime, 2n));
const ROUNDS = PRIMES.map((prime) => fractionOfRoot(prime, 3n));
const START_256 = START.map((bits) => Number(bits >> 32n) | 0);
const ROUNDS_256 = ROUNDS.slice(0, 64).map((bits) => Number(bits >> 32n) | 0);

/** The message, a one bit, zeros, and its length in bits at the end of a last block. */
function padded(message, blockBytes) {
  const lengthBytes = blockBytes / 8;
  const rest = (message.length + 1 + lengthBytes) % blockBytes;
  const whole = join(message, [0x80], new Uint8Array((rest ? blockBytes - rest : 0) + lengthBytes));
  new DataView(whole.buffer).setBigUint64(whole.length - 8, BigInt(message.length) * 8n);
  return new DataView(whole.buffer);
}

export function sha256(message) {
  const data = padded(message, 64);
  const sums = Int32Array.from(START_256);
  const words = new Int32Array(64);
  const turned = (word, by) => (word >>> by) | (word << (32 - by));
  for (let block = 0; block < data.byteLength; block += 64) {
    for (let i = 0; i < 64; i++) {
      if (i < 16) {
        words[i] = data.getInt32(block + 4 * i);
      } else {
        const [early, late] = [words[i - 15], words[i - 2]];
        const first = turned(early, 7) ^ turned(early, 18) ^ (early >>> 3);
        const second = turned(late, 17) ^ turned(late, 19) ^ (late >>> 10);
        words[i] = words[i - 16] + first + words[i - 7] + second;
      }
    }
    let [a, b, c, d, e, f, g, h] = sums;
    for (let i = 0; i < 64; i++) {
      const choice = (e & f) ^ (~e & g);
      const majority = (a & b) ^ (a & c) ^ (b & c);
      const one = (h + (turned(e, 6) ^ turned(e, 11) ^ turned(e, 25)) + choice + ROUNDS_256[i] + words[i]) | 0;
      const two = (turned(a, 2) ^ turned(a, 13) ^ turned(a, 22)) + majority;
      [a, b, c, d, e, f, g, h] = [(one + two) | 0, a, b, c, (d + one) | 0, e, f, g];
    }
    [a, b, c, d, e, f, g, h].forEach((word, i) => (sums[i] += word));
  }
  const digest = new DataView(new ArrayBuffer(32));
  sums.forEach((word, i) => digest.setInt32(4 * i, word));
  return new Uint8Array(digest.buffer);
}

export function sha512(message) {
  const data = padded(message, 128);
  const sums = BigUint64Array.from(START);
  const words = new BigUint64Array(80);
  const turned = (word, by) => (word >> by) | BigInt.asUintN(64, word << (64n - by));
  for (let block = 0; block < data.byteLength; block += 128) {
    for (let i = 0; i < 80; i++) {
      if (i < 16) {
        words[i] = data.getBigUint64(block + 8 * i);
      } else {
        const [early, late] = [words[i - 15], words[i - 2]];
        const first = turned(early, 1n) ^ turned(early, 8n) ^ (early >> 7n);
        const second = turned(late, 19n) ^ turned(late, 61n) ^ (late >> 6n);
        words[i] = words[i - 16] + first + words[i - 7] + second;
      }
    }
    let [a, b, c, d, e, f, g, h] = sums;
    for (let i = 0; i < 80; i++) {
      const choice = (e & f) ^ (~e & g);
      const majority = (a & b) ^ (a & c) ^ (b & c);
      const one = h + (turned(e, 14n) ^ turned(e, 18n) ^ turned(e, 41n)) + choice + ROUNDS[i] + words[i];
      const two = (turned(a, 28n) ^ turned(a, 34n) ^ turned(a, 39n)) + majority;
      [a, b, c, d, e, f, g, h] = [BigInt.asUintN(64, one + two), a, b, c, BigInt.asUintN(64, d + one), e, f, g];
    }
    [a, b, c, d, e, f, g, h].forEach((word, i) => (sums[i] += word));
  }
  const digest = new DataView(new ArrayBuffer(64));
  sums.forEach((word, i) => digest.setBigUint64(8 * i, word));
  return new Uint8Array(digest.buffer);
}
