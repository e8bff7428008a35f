// Writes the arguments of a call of the application as text, from the bytes that are signed. It mirrors `values.py` and
// `notation.py` in primitives/applications.

import { bytesOf, hexOf } from "../proof/bytes.js";

const MAX_DEPTH = 17;
const MAX_JSON_INTEGER = 2n ** 53n - 1n;
const YEAR_1_MS = -62_135_596_800_000;
const quoted = JSON.stringify;
const integerText = (value) => (value > MAX_JSON_INTEGER || -value > MAX_JSON_INTEGER ? quoted(String(value)) : String(value));

/** Returns `name=value, ...`, or null if the bytes are no map of values. `nameOf` gives the text of an account. */
export function argumentsText(hex, nameOf) {
  const data = hex ? bytesOf(hex) : Uint8Array.of(0x80);
  let at = 0;

  function take(count) {
    if (at + Number(count) > data.length) throw new RangeError("it ends too early");
    return data.subarray(at, (at += Number(count)));
  }

  const unsigned = (bytes) => BigInt(`0x0${hexOf(bytes)}`);
  const signed = (bytes) => BigInt.asIntN(8 * bytes.length, unsigned(bytes));
  const size = (bytes) => unsigned(take(bytes));
  const utf8 = (bytes) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);

  function extension(length) {
    const [kind, bytes] = [take(1)[0], take(length)];
    if (kind === 1 && bytes.length === 32) return quoted(nameOf(hexOf(bytes)));
    if (kind === 2) return integerText(signed(bytes));
    if (kind === 3) return quoted(utf8(bytes));
    if (kind === 4 && bytes.length === 4) return quoted(new Date(YEAR_1_MS + (Number(unsigned(bytes)) - 1) * 86_400_000).toISOString().split("T")[0]);
    if (kind !== 5 || bytes.length !== 8) throw new RangeError("unknown extension");
    const [seconds, micros] = [unsigned(bytes) / 1_000_000n, unsigned(bytes) % 1_000_000n];
    return quoted(`${new Date(YEAR_1_MS + 1000 * Number(seconds)).toISOString().split(".")[0]}${micros ? `.${String(micros).padStart(6, "0")}` : ""}Z`);
  }

  function repeated(count, read) {
    if (count > data.length - at) throw new RangeError("it ends too early");
    return Array.from({ length: Number(count) }, read);
  }

  function map(count, depth) {
    const entries = repeated(count, () => {
      if (!(data[at] >> 5 === 5 || (data[at] >= 0xd9 && data[at] <= 0xdb))) throw new RangeError("a name is no text");
      return [value(depth + 1), value(depth + 1)];
    });
    if (new Map(entries).size < entries.length) throw new RangeError("a name is repeated");
    if (depth) return `{${entries.map((each) => each.join(": ")).join(", ")}}`;
    // A name with other characters stays in quotes, or it could pass for several arguments.
    return entries.map(([name, text]) => `${/^"[\p{L}\p{N}_]+"$/u.test(name) ? name.slice(1, -1) : name}=${text}`).join(", ");
  }

  function value(depth) {
    const [head] = take(1);
    const array = (count) => `[${repeated(count, () => value(depth + 1)).join(", ")}]`;
    if (head >> 4 === 8 || head === 0xde || head === 0xdf) {
      if (depth <= MAX_DEPTH) return map(head >> 4 === 8 ? head & 15 : size(2 << (head - 0xde)), depth);
    }
    if (!depth || depth > MAX_DEPTH) throw new RangeError("it is no map, or is nested too deeply");
    if (head < 0x80 || head >= 0xe0) return String(signed(Uint8Array.of(head)));
    if (head >> 4 === 9) return array(head & 15);
    if (head >> 5 === 5) return quoted(utf8(take(head & 31)));
    if (head === 0xc0) return "null";
    if (head === 0xc2 || head === 0xc3) return String(head === 0xc3);
    if (head >= 0xc4 && head <= 0xc6) return quoted(hexOf(take(size(1 << (head - 0xc4)))));
    if (head >= 0xc7 && head <= 0xc9) return extension(size(1 << (head - 0xc7)));
    if (head >= 0xcc && head <= 0xcf) return integerText(size(1 << (head - 0xcc)));
    if (head >= 0xd0 && head <= 0xd3) return integerText(signed(take(1 << (head - 0xd0))));
    if (head >= 0xd4 && head <= 0xd8) return extension(1 << (head - 0xd4));
    if (head >= 0xd9 && head <= 0xdb) return quoted(utf8(take(size(1 << (head - 0xd9)))));
    if (head === 0xdc || head === 0xdd) return array(size(2 << (head - 0xdc)));
    throw new RangeError("an application has no such value");
  }

  try {
    const text = value(0);
    return at === data.length ? text : null;
  } catch {
    return null;
  }
}

/** Returns the accounts among a call's arguments. */
export function accountsIn(hex) {
  const found = [];
  argumentsText(hex, (id) => found.push(id));
  return found;
}
