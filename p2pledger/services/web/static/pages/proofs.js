// Proofs of holdings and blocks: to take along, and to check in this page. It computes each hash and each signature
// itself (proof/), also where it came over plain HTTP; of the server it takes the genesis hash, and says so.

import { address, at, here } from "../address.js";
import { get, getBytes, part } from "../api.js";
import { h, show } from "../dom.js";
import { asset as assetLink, link, text } from "../links.js";
import { block, failure, heading, mark, record } from "../parts.js";
import { checkFinality } from "../proof/finality.js";
import { checkHolding } from "../proof/holding.js";
import { decode } from "../proof/messagepack.js";
import { Refused } from "../proof/refused.js";
import { amount, number, said, t, time } from "../words.js";

export default async function ({ parameters }) {
  const [{ genesis_hash: genesis }, { lines: assets }] = await Promise.all([get("status"), get("instruments", { limit: 1000 })]);
  const result = h("div", { role: "status", class: "wide" });
  /** The file whose verdict is shown, as the arguments of `check`. The verdict holds for one genesis hash only. */
  let judged = null;
  const known = h("input", { name: "genesis", value: genesis, spellcheck: "false", autocomplete: "off", oninput: () => judged && check(...judged) });

  const check = (data, name) => {
    judged = [data, name];
    show(result);
    try {
      const started = performance.now();
      const fields = decode(data, "the file");
      if (fields?.[1] === "record") return show(result, h("p", { class: "notice" }, t("proof.of_record"), " ", h("code", {}, "p2pledger proof verify FILE")));
      const isOfBlock = Array.isArray(fields?.[2]);
      const proved = (isOfBlock ? checkFinality : checkHolding)(data, known.value.trim().toLowerCase());
      show(result, block("", [verdict(proved, performance.now() - started), isOfBlock ? finalBlock(proved) : holding(proved), download(data, name)]));
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      show(result, h("div", { class: "notice bad" }, h("p", {}, mark("bad", t("proof.refused"))), h("p", {}, text(error.message), " (", h("code", {}, error.code), ")")));
    }
  };

  const fetchAndCheck = async (path, name) => {
    judged = null;
    show(result, h("p", { class: "empty" }, t("loading")));
    try {
      check(await getBytes(path), name);
    } catch (error) {
      show(result, failure(error));
    }
  };

  const ask = (event) => {
    event.preventDefault();
    const { account, asset } = Object.fromEntries(new FormData(event.currentTarget));
    fetchAndCheck(`proofs/holdings/${part(account.trim())}/${part(asset)}`, `${account}-${asset}.proof`);
  };

  const height = parameters.get("block");
  if (height) await fetchAndCheck(`proofs/blocks/${part(height)}`, `block-${height}.final`);

  const open = async (event) => {
    const [file] = event.currentTarget.files;
    if (file) check(new Uint8Array(await file.arrayBuffer()), file.name);
  };

  const label = (name, field) => h("label", {}, name, field);
  return {
    title: t("menu.proofs"),
    body: [
      heading("", t("menu.proofs")),
      h("p", { class: "prose" }, t("proof.about")),
      h("div", { class: "sections proofs" },
        block(t("proof.get"), at() ? presentOnly() : h("form", { class: "fields", onsubmit: ask },
          label(t("account"), h("input", { name: "account", required: true, value: parameters.get("account") })),
          label(t("asset"), h("select", { name: "asset" }, assets.map((line) => h("option", { selected: line.asset === parameters.get("asset") }, line.asset)))),
          h("button", { class: "first" }, t("proof.make")))),
        block(t("proof.file"), h("div", { class: "fields" },
          label(t("proof.choose"), h("input", { type: "file", onchange: open })),
          label(t("proof.genesis"), known),
          h("small", {}, t("proof.genesis.note")))),
        result),
    ],
  };
}

/** A node keeps the hashes of its newest state only, so it cannot prove an earlier one. */
const presentOnly = () => h("p", { class: "notice" }, t("proof.present_only"), " ", link(here({ at: null }), t("past.leave")));

const verdict = ({ signers, validators }, milliseconds) =>
  h("div", { class: "notice good" },
    h("p", {}, mark("good", t("proof.holds"))),
    h("p", {}, t("proof.checked", { signers: signers.map((seat) => seat.name).join(", "), count: signers.length, of: validators.length, time: Math.ceil(milliseconds) })));

const finalBlock = ({ header, network }) => record([
  [t("block"), link(address("block", header.height), number(header.height))],
  [t("time"), time(new Date(Number(header.timeMs)).toISOString())],
  [t("network"), text(network)],
]);

function holding(proved) {
  const units = (value) => {
    const digits = String(value).padStart(proved.decimals + 1, "0");
    return amount(proved.decimals ? `${digits.slice(0, -proved.decimals)}.${digits.slice(-proved.decimals)}` : digits);
  };
  const isClear = !proved.obstacles.length;
  return [
    record([
      [t("account"), link(address("member", proved.account), h("code", {}, proved.account))],
      [t("asset"), [assetLink(proved.asset), " ", text(proved.name)]],
      [t("bucket.free"), units(proved.free)],
      [t("set_aside"), units(proved.encumbered)],
      [t("unencumbered"), isClear ? mark("good", t("yes")) : mark("bad", proved.obstacles.map((each) => said("obstacle", each)).join("; "))],
      [t("after_block"), [link(address("block", proved.height), number(proved.height)), " · ", time(new Date(Number(proved.header.timeMs)).toISOString())]],
      [t("network"), text(proved.network)],
    ]),
    h("p", { class: "why" }, t("proof.limits")),
  ];
}

function download(data, name) {
  const file = URL.createObjectURL(new Blob([data]));
  return h("p", {}, h("a", { href: file, download: name }, t("proof.download", { size: number(data.length) })));
}
