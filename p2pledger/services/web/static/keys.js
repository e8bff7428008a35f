// Signing with a key file. The browser's own Ed25519 holds the key, in a form that no script can read back. The key is
// neither sent nor stored, and is gone when the page is loaded again.

import { Problem, get, setToken } from "./api.js";
import { ascii, bytesOf, hexOf, join } from "./proof/bytes.js";
import { isSignature } from "./proof/ed25519.js";
import { encode } from "./proof/messagepack.js";

const PKCS8_HEAD = bytesOf("302e020100300506032b657004220420"); // RFC 8410, section 7
const MAX_BYTES = 16_384;
/** The fields that a key file has in place of its seed. */
const PROTECTIONS = ["encrypted", "pkcs11", "signer"];
const TOKEN_MS = 8 * 3_600_000;
let held = null;

/** Browsers sign only in pages that came over HTTPS or from this machine. Others could have been changed on their way. */
export const canSign = () => Boolean(crypto.subtle);

/** `{name, key, sign}` of who has signed in with a key file; else null. */
export const signer = () => held;

export function signOut() {
  held = null;
  setToken("");
}

async function signerOf(file) {
  try {
    const data = new Uint8Array(await file.slice(0, MAX_BYTES).arrayBuffer());
    const encoding = { 0xff: "utf-16le", 0xfe: "utf-16be" }[data[0]] ?? "utf-8";
    const { name, public_key: key, secret_seed: seed, ...others } = JSON.parse(new TextDecoder(encoding).decode(data));
    if (key && PROTECTIONS.some((each) => each in others)) throw new Problem({ code: "protected_key", detail: file.name });
    const secret = await crypto.subtle.importKey("pkcs8", join(PKCS8_HEAD, bytesOf(seed)), "Ed25519", false, ["sign"]);
    const sign = async (message) => new Uint8Array(await crypto.subtle.sign("Ed25519", secret, message));
    if (isSignature(bytesOf(key), await sign(ascii("")), ascii(""))) return { name: name.trim(), key: key.toLowerCase(), sign };
  } catch (error) {
    if (error instanceof Problem) throw error;
    if (error.name === "NotSupportedError") throw new Problem({ code: "cannot_sign", detail: "" });
  }
  throw new Problem({ code: "bad_key_file", detail: file.name });
}

/** Takes a key file, and reads from then on with a token that it has signed (docs/integrating/http-api.md). */
export async function signIn(file) {
  const found = await signerOf(file);
  signOut();
  const status = await get("status", { at: "" });
  const readAs = async (name) => {
    const content = encode([1n, bytesOf(status.network_id), bytesOf(found.key), name, status.node, BigInt(Date.parse(status.now_at) + TOKEN_MS)]);
    const token = join(await found.sign(join(ascii("p2pl.wt1"), content)), content);
    setToken(btoa(String.fromCharCode(...token)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", ""));
  };
  const fits = ascii(found.name).length <= 64;
  await readAs(fits ? found.name : "");
  held = found;
  if (!fits) await readAs((await get(`parties/${encodeURIComponent(found.name)}`, { at: "" })).account);
}

/** The signature of who has signed in, for the transaction with this identifier and for nothing else. */
export const signatureFor = async (id) => hexOf(await held.sign(join(ascii("p2pl.ts1"), bytesOf(id))));
