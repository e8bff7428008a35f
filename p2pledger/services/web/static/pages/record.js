// A record that has retired from the state, row by row, with the file that proves it.

import { get, getBytes, part } from "../api.js";
import { h } from "../dom.js";
import { block as blockLink, text } from "../links.js";
import { block, heading, record } from "../parts.js";
import { said, t } from "../words.js";

export default async function ({ id }) {
  const [{ rows, signers }, proof] = await Promise.all([get(`records/${part(id)}`), getBytes(`proofs/records/${part(id)}`)]);
  const file = { href: URL.createObjectURL(new Blob([proof])), download: `${id.slice(0, 16)}.proof` };
  return {
    title: t("record"),
    body: [
      heading(t("record"), text(id.slice(0, 16))),
      h("p", { class: "prose" }, t("record.about", { signers: signers.join(", ") }), " ", h("a", file, t("record.proof"))),
      h("div", { class: "sections" }, rows.map((row) => block(text(`${row.record} ${row.of}`), record([
        [t("record.retired"), blockLink(row.height)],
        ...row.fields.map((field) => [said("field", field.name), text(field.value)]),
      ])))),
    ],
  };
}
