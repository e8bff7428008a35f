// Canonical MessagePack, as everything on the ledger is written (docs/reference/protocol/encoding.md): one value, one
// encoding.
//
// Integers are BigInt, bytes Uint8Array, arrays Array, text String. Whatever could have been written shorter, has bytes
// behind it or is of another type is refused, so nobody can show two files for one thing.

import { join } from "./bytes.js";
import { Refused } from "./refused.js";

const MAX_DEPTH = 16;

export function decode(data, what) {
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  let at = 0;

  const refuse = (why) => {
    throw new Refused("malformed", `${what} is not canonical MessagePack: ${why}`);
  };

  /** The next `size` bytes as a number that must be at least `least`, since less has a shorter form. */
  function number(size, least) {
    if (at + size > data.length) refuse("it ends too early");
    let value = 0n;
    for (const end = at + size; at < end; at++) value = (value << 8n) | BigInt(view.getUint8(at));
    if (value < least) refuse("a shorter form exists");
    return value;
  }

  function bytes(length) {
    if (BigInt(at) + BigInt(length) > data.length) refuse("it ends too early");
    const start = at;
    at += Number(length);
    return data.subarray(start, at);
  }

  function text(length) {
    try {
      return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes(length));
    } catch (error) {
      if (error instanceof Refused) throw error;
      return refuse("a string is not UTF-8");
    }
  }

  function array(length, depth) {
    if (depth === MAX_DEPTH) refuse("it is nested too deeply");
    if (BigInt(length) > data.length - at) refuse("it ends too early");
    return Array.from({ length: Number(length) }, () => value(depth + 1));
  }

  function value(depth) {
    const head = Number(number(1, 0n));
    if (head < 0x80) return BigInt(head);
    if (head >= 0x90 && head < 0xa0) return array(head & 0x0f, depth);
    if (head >= 0xa0 && head < 0xc0) return text(head & 0x1f);
    switch (head) {
      case 0xc0: return null;
      case 0xc2: return false;
      case 0xc3: return true;
      case 0xc4: return bytes(number(1, 0n));
      case 0xc5: return bytes(number(2, 1n << 8n));
      case 0xc6: return bytes(number(4, 1n << 16n));
      case 0xcc: return number(1, 1n << 7n);
      case 0xcd: return number(2, 1n << 8n);
      case 0xce: return number(4, 1n << 16n);
      case 0xcf: return number(8, 1n << 32n);
      case 0xd9: return text(number(1, 32n));
      case 0xda: return text(number(2, 1n << 8n));
      case 0xdb: return text(number(4, 1n << 16n));
      case 0xdc: return array(number(2, 16n), depth);
      case 0xdd: return array(number(4, 1n << 16n), depth);
      default: return refuse(`type ${head.toString(16)} is not allowed`);
    }
  }

  const whole = value(0);
  if (at < data.length) refuse("extra bytes follow it");
  return whole;
}

/** Booleans, integers, bytes, texts and arrays of them: what has to be hashed or signed. */
export function encode(value) {
  if (typeof value === "boolean") return Uint8Array.of(value ? 0xc3 : 0xc2);
  if (typeof value === "bigint") return integer(value);
  if (value instanceof Uint8Array) return join(head(value.length, 0xc4, [8, 16, 32]), value);
  if (typeof value === "string") {
    const data = new TextEncoder().encode(value);
    return join(data.length < 32 ? [0xa0 | data.length] : head(data.length, 0xd9, [8, 16, 32]), data);
  }
  const count = value.length < 16 ? [0x90 | value.length] : head(value.length, 0xdc, [16, 32]);
  return join(count, ...value.map(encode));
}

const integer = (value) => (value < 128n ? [Number(value)] : head(value, 0xcc, [8, 16, 32, 64]));

/** The first type from `type` on that has room for the number, and the number. */
function head(number, type, widths) {
  const place = widths.findIndex((bits) => BigInt(number) < 1n << BigInt(bits));
  const digits = BigInt(number).toString(16).padStart(widths[place] / 4, "0");
  return [type + place, ...digits.match(/../g).map((pair) => parseInt(pair, 16))];
}

