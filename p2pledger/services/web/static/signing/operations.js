// Encodes and decodes operations by their schemas, and computes the hashes that a signer checks.
//
// In a decoded operation, bytes are hexadecimal text, assets are names, and integers are BigInt.

import { Problem } from "../api.js";
import { ascii, bytesOf, hexOf, join } from "../proof/bytes.js";
import { sha256 } from "../vendor/noble.js";
import { decode, encode } from "../proof/messagepack.js";
import SCHEMAS from "../schemas.js";

export const DAY_MS = 86_400_000;
export const taggedHash = (tag, ...parts) => hexOf(sha256(join(ascii(`p2pl.${tag}`), ...parts)));
export const randomSalt = () => hexOf(crypto.getRandomValues(new Uint8Array(16)));
export const schemaNamed = (name) => SCHEMAS.find((each) => each.name === name);
export const schemaWithCode = (code) => SCHEMAS.find((each) => each.code === Number(code));

const letters = (bytes) => String.fromCharCode(...bytes).replace(/\0+$/, "");
const assetBytes = (name) => ascii(name.split("@").map((each, at) => each.padEnd(at ? 4 : 12, "\0")).join(""));

function toValue(field, value) {
  if (field.item) return value.map((each) => toValue(field.item, each));
  if (field.fields) return field.fields.filter((each) => each.name in value).map((each) => toValue(each, value[each.name]));
  if (field.kind === "AssetName") return assetBytes(value);
  if (field.kind === "Text" || field.kind === "Switch") return value;
  return typeof value === "string" ? bytesOf(value) : BigInt(value);
}

function fromValue(field, value) {
  if (field.item) return value.map((each) => fromValue(field.item, each));
  if (field.fields) return Object.fromEntries(value.map((each, at) => [field.fields[at].name, fromValue(field.fields[at], each)]));
  if (field.kind === "AssetName" && value.length) return `${letters(value.subarray(0, 12))}@${letters(value.subarray(12))}`;
  if (field.kind === "RegisterCode" || field.kind === "Instrument") return letters(value);
  return value instanceof Uint8Array ? hexOf(value) : value;
}

/** Returns an operation's canonical bytes in hexadecimal. Fields that a later rules version added may be omitted. */
export function encodeOperation(name, fields) {
  const schema = schemaNamed(name);
  return hexOf(encode([BigInt(schema.code), ...toValue(schema, fields)]));
}

/** Returns `{name, schema, fields, hex}`. */
export function decodeOperation(hex) {
  const [code, ...values] = decode(bytesOf(hex), "an operation");
  const schema = schemaWithCode(code);
  if (!schema || values.length > schema.fields.length) throw new Problem({ code: "unverified", detail: "" });
  return { name: schema.name, schema, fields: fromValue(schema, values), hex };
}

const fieldsNamed = (schema, names) => schema.fields.filter((field) => names.includes(field.name));
const digestOfTerms = (versions) => hexOf(sha256(join(ascii("p2pledger/terms/1"), encode(versions))));

/** Returns the name under which `lookUp` finds the terms that an amendment replaces. */
export function amendmentName({ schema, hex }) {
  const [, ...values] = decode(bytesOf(hex), "an operation");
  const key = fieldsNamed(schema, schema.amends.key).map((field) => values[schema.fields.indexOf(field)] ?? new Uint8Array());
  return hexOf(join([schema.code], encode(key)));
}

/** Decodes the versions of the terms that an amendment replaces. `isOutdated`: it was written for other terms. */
export function decodeTerms({ schema, fields }, versions) {
  const decodeVersion = (version) => Object.fromEntries(fieldsNamed(schema, schema.amends.terms).map((field, at) => [field.name, fromValue(field, decode(bytesOf(version[at]), "a term"))]));
  const isOutdated = Boolean(fields.replaced_digest) && fields.replaced_digest !== digestOfTerms(versions.map((version) => version.map(bytesOf)));
  return { versions: versions.map(decodeVersion), isOutdated };
}

/** Returns a side or a correction with a place of trade, which is `{venue}` or `{otc}`. Without one it is unchanged. */
export function withPlace(hex, place) {
  if (!place) return hex;
  const { name, fields } = decodeOperation(hex);
  return encodeOperation(name, { counterparty: "", ...fields, venue: "", otc: false, ...place }); // A rules version's fields go together.
}

/** Returns a correction that the ledger refuses once the instruction's terms are no longer `present`. */
export function withGuard(hex, present, labels = []) {
  const { name, schema, fields } = decodeOperation(hex);
  const terms = fieldsNamed(schema, schema.amends.terms);
  const encoded = (values, field) => join(encode(toValue(field, values[field.name])));
  const changed = terms.filter((field) => hexOf(encoded(fields, field)) !== hexOf(encoded(present, field)));
  const digest = digestOfTerms([terms.map((field) => encoded(present, field))]);
  return encodeOperation(name, { counterparty: "", venue: "", otc: false, labels, ...fields, changed_terms: changed.map((field) => field.name), replaced_digest: digest });
}

/** Converts a decimal text to smallest units, exactly. */
export function unitsOf(text, decimals) {
  const [, whole, fraction = ""] = /^(\d+)(?:\.(\d+))?$/.exec(text.trim()) ?? [];
  const units = whole && fraction.length <= decimals ? BigInt(whole + fraction.padEnd(decimals, "0")) : null;
  if (units === null || units >> 64n) throw new Problem({ code: "bad_decimal", detail: text });
  return units;
}

export function decimalOf(units, decimals) {
  if (units < 0n) return `-${decimalOf(-units, decimals)}`;
  const digits = String(units).padStart(decimals + 1, "0");
  return decimals ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits;
}

/** Converts an instruction's terms from the API to the fields of an operation. */
export const termsOf = (terms) => ({
  ...terms,
  trade_day: BigInt(Date.parse(terms.trade_day ?? "1970-01-01") / DAY_MS),
  settle_day: BigInt(Date.parse(terms.settle_day) / DAY_MS),
  legs: terms.legs.map((leg) => ({ ...leg, amount: unitsOf(leg.amount, leg.decimals) })),
});

/** Returns the digest of dates and legs that an affirmation signs. */
export const legsDigest = ({ trade_day, settle_day, calendar, legs }) =>
  legs.reduce(
    (before, leg) => taggedHash("lg1", bytesOf(before), encode([bytesOf(leg.giver), bytesOf(leg.taker), assetBytes(leg.asset), leg.amount])),
    taggedHash("lg1", encode([trade_day, settle_day, calendar])));

/** Returns the digest of a request's steps from each one on, followed by zeros. */
export function stepDigests(steps) {
  const digests = ["00".repeat(32)];
  for (const { salt, operations } of steps.toReversed()) {
    digests.push(taggedHash("as1", encode([bytesOf(salt), operations.map(bytesOf), bytesOf(digests.at(-1))])));
  }
  return digests.reverse();
}

/** Returns the identifier of an approval request or a posted draft, from its line in a response. */
export const contentId = (tag, name, line) => taggedHash(tag, bytesOf(encodeOperation(name, { ...line, expires_ms: Date.parse(line.expires_at) })));
