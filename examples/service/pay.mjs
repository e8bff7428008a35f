// Pays over the HTTP API, and signs only the payment that it asked for. It needs Node.js 26 and no package.
//   node pay.mjs http://127.0.0.1:8080 KEY_FILE PAYMENT_FILE
import { createHash, createPrivateKey, sign } from "node:crypto";
import { readFileSync } from "node:fs";

const [address, ...files] = process.argv.slice(2);
const [keyFile, payment] = files.map((path) => JSON.parse(readFileSync(path, "utf8")));
const hex = (text) => Buffer.from(text, "hex");
const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
const PKCS8_ED25519 = "302e020100300506032b657004220420";
const key = createPrivateKey({ key: hex(PKCS8_ED25519 + keyFile.secret_seed), format: "der", type: "pkcs8" });

// Canonical MessagePack, for up to 15 items or 255 bytes.
function encode(value) {
  if (Array.isArray(value)) return join([0x90 + value.length], ...value.map(encode));
  if (Buffer.isBuffer(value)) return join([0xc4, value.length], value);
  if (typeof value === "string") {
    const size = Buffer.byteLength(value);
    return join(size < 32 ? [0xa0 + size] : [0xd9, size], value);
  }
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  const width = [8, 16, 32, 64].findIndex((bits) => value < 2 ** bits);
  return join(value < 128 ? [] : [0xcc + width], bytes.subarray(-(2 ** width)));
}

const headers = {};
async function call(method, path, body) {
  const response = await fetch(`${address}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error((await response.json()).detail);
  return path.endsWith("/file") ? Buffer.from(await response.arrayBuffer()) : response.json();
}

// 1. Log in, and have the node draft the payment.
const { network_id, source, target, asset, units, max_fee } = payment;
const { node } = await call("GET", "status");
const claim = encode([1, hex(network_id), hex(keyFile.public_key), keyFile.name, String(node), Date.now() + 300_000]);
headers.Authorization = `Bearer ${join(sign(null, join("p2pl.wt1", claim), key), claim).toString("base64url")}`;
const fields = { source, target, asset, amount: `${units} units` };
const draft = await call("POST", "drafts", { operations: [{ operation: "transfer", fields }] });

// 2. Build the same body from our own terms. The node chooses only the expiry, the salt, the stamp, and a fee within our limit.
const file = await call("GET", `drafts/${draft.id}/file`);
const saltEnd = file.indexOf(encode(hex(source))); // The fee payer follows the salt.
const salt = file.subarray(saltEnd - 16, saltEnd);
const [instrument, register] = asset.split("@");
const transfer = [1, hex(source), hex(target), join(instrument.padEnd(12, "\0"), register.padEnd(4, "\0")), BigInt(units)];
// From rules version 10 on, a draft ends with a stamp: operation 49, with a salt, a time and no idempotency key. It moves nothing.
const rest = file.subarray(file.indexOf(encode(transfer)) + encode(transfer).length);
const stamps = rest[0] === 0x97 && rest[1] === 49 ? [[49, rest.subarray(4, 20), rest.readBigUInt64BE(21), hex(""), hex(""), [], 0]] : [];
const fee = BigInt(draft.max_fee);
const body = encode([1, hex(network_id), BigInt(draft.valid_until), salt, hex(source), fee, [transfer, ...stamps]]);
const id = createHash("sha256").update(join("p2pl.tx1", body)).digest();
if (id.toString("hex") !== draft.id || fee > BigInt(max_fee)) throw new Error("the draft is not our payment");

// 3. Sign our own hash, never the node's `message`.
const signature = sign(null, join("p2pl.ts1", id), key).toString("hex");
console.log("transaction", draft.id);
await call("POST", `drafts/${draft.id}/signatures?key=${keyFile.public_key}&signature=${signature}`);
const { state, code } = await call("POST", `drafts/${draft.id}/submission`);
console.log(state, code);
process.exitCode = state === "final" && code === "ok" ? 0 : 1;
