// A split, merger, tender or other reorganisation.

import { address } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { account, link, namedAsset, sentence, text } from "../links.js";
import { mark } from "../parts.js";
import { stage } from "../states.js";
import { amount, number, said, t } from "../words.js";
import { listed, minute, termsPage } from "./terms.js";

export const reorganisationLink = (line) => link(address("reorganisation", line.action), said("action", line.kind));

const reorganisationTerms = (line) => [
  [t("asset"), namedAsset(line)],
  [t("reorganisation.by"), account(line, "by")],
  ...line.options.map((each) => [
    line.is_elective ? t("reorganisation.option", { number: each.option }) : t("reorganisation.outturn"),
    [text(each.terms), line.is_elective && [each.is_default && [" ", mark("plain", t("reorganisation.default"))], h("span", { class: "why" }, t("reorganisation.elected", { count: number(each.elected) }))]],
  ]),
];

const reorganisation = (line) => ({
  kind: said("action", line.kind),
  title: line.asset,
  state: stage(line.status),
  terms: [
    ...reorganisationTerms(line),
    [t("record_day"), line.record_day],
    [t("reorganisation.effective"), minute(line.effective_at)],
    [t("reorganisation.needs"), listed(line.needs.map((each) => amount(each.amount, each.asset)))],
    [t("about"), sentence(line.next)],
  ],
});

export default async ({ id }) => termsPage(id, reorganisation(await get("views/reorganisation", { action: id })));

export const decisionSubject = (line) => [[t("kind"), reorganisationLink(line.reorganisation)], ...reorganisationTerms(line.reorganisation)];
