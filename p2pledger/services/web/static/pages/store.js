// The rows of the application's store, under a prefix of their keys.

import { address, go } from "../address.js";
import { h } from "../dom.js";
import { link } from "../links.js";
import { empty, heading, pages, section, table } from "../parts.js";
import { t } from "../words.js";
import { code, folded } from "./calls.js";

const keyOf = (parts) => parts.map((part, place) => [place ? ", " : "", link(address("store", part.prefix), code(part.text))]);

function narrowing(prefix) {
  const submit = (event) => {
    event.preventDefault();
    go(address("store", prefix, { name: event.currentTarget.elements.name.value }));
  };
  return h("form", { class: "filter", onsubmit: submit },
    h("label", {}, t("application.next_part"), h("input", { name: "name", required: true, autocomplete: "off", spellcheck: "false" })),
    h("button", {}, t("application.narrow")));
}

const rowTable = ({ rows, more, answer: { parts } }) => [
  parts.length > 0 && h("p", {}, link(address("store"), t("application.all_rows")), " / ", keyOf(parts)),
  narrowing(parts.at(-1)?.prefix ?? ""),
  rows.length ? table({
    caption: t("application.store"),
    rows,
    more,
    columns: [
      { head: t("application.key"), cell: (line) => keyOf(line.parts) },
      { head: t("application.value"), cell: (line) => folded(line.text) },
    ],
  }) : empty(t("application.no_rows")),
];

export default async function ({ id, parameters }) {
  const load = () => pages("application/store", { prefix: id, name: parameters.get("name") });
  const rows = await section("", load, rowTable);
  return { title: t("application.store"), body: [heading(link(address("application"), t("menu.application")), t("application.store")), rows] };
}
