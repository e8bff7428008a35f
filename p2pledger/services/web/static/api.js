// Questions to the HTTP interface beside this page (api/v1/openapi.json describes it).

import { at } from "./address.js";

const ROOT = "api/v1/";

/** What is wrong: `code` for programs, `detail` and `hint` for people. */
export class Problem extends Error {
  constructor({ code, detail, hint = "" }) {
    super(detail);
    this.code = code;
    this.hint = hint;
  }
}

function target(path, parameters = {}) {
  const wanted = Object.entries({ at: at(), ...parameters }).filter(([, value]) => value !== "" && value !== null && value !== undefined);
  const query = new URLSearchParams(wanted).toString();
  return ROOT + path + (query ? `?${query}` : "");
}

/** Says as whom somebody reads, where not everybody may read everything. It is kept as long as the window is open. */
export const token = () => sessionStorage.getItem("token") ?? "";
export const setToken = (text) => sessionStorage.setItem("token", text.trim());

/** The headers that say who reads. */
export const credentials = () => (token() ? { Authorization: `Bearer ${token()}` } : {});

/** The link that `node web` prints has its token in the fragment, which a browser sends to no server. */
export function takeTokenFromLink() {
  const found = /^#token=([\w-]+)$/.exec(location.hash);
  if (!found) return;
  setToken(found[1]);
  history.replaceState(null, "", location.pathname + location.search);
}

/** The frame shows a warning while the node is not current. */
export const markStale = (isStale) => document.body.toggleAttribute("data-stale", isStale);

async function answer(path, parameters, { headers = {}, ...options } = {}) {
  let response;
  try {
    response = await fetch(target(path, parameters), { ...options, headers: { ...headers, ...credentials() } });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Problem({ code: "no_connection", detail: "" });
  }
  if (path !== "live") markStale(response.headers.has("P2PLedger-Stale"));
  if (response.ok) return response;
  const problem = await response.json().catch(() => ({}));
  throw new Problem({ code: problem.code ?? "failed", detail: problem.detail ?? `${response.status}`, hint: problem.hint });
}

/** The JSON of a resource as of the height or time in the address. Problem where there is none. */
export async function get(path, parameters) {
  return (await answer(path, parameters, { headers: { Accept: "application/json" } })).json();
}

/** A file, such as a proof. */
export async function getBytes(path) {
  return new Uint8Array(await (await answer(path, { at: "" })).arrayBuffer());
}

/** The bytes of an answer that has no end. */
export const stream = async (path, signal) => (await answer(path, { at: "" }, { signal, cache: "no-store" })).body;

/** Changes something; `body` is a file. */
export async function send(method, path, parameters = {}, body = null) {
  return (await answer(path, { ...parameters, at: "" }, { method, body })).json();
}

/** One part of a path. */
export const part = (text) => encodeURIComponent(text).replaceAll("%40", "@");
