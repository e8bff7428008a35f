// The form in which an investor answers a decision, and signs the answer with her key file.

import { at, reload } from "../address.js";
import { token } from "../api.js";
import { h } from "../dom.js";
import { canSign, signer } from "../keys.js";
import { acting, keyChooser } from "../parts.js";
import { said, t } from "../words.js";
import { encodeOperation } from "./operations.js";
import { review } from "./review.js";

export const mayAnswer = () => Boolean(signer()) && !at();

/** Asks a signed-in reader for her key, which is gone after the page was loaded again. */
export const keyNotice = () => Boolean(token()) && !signer() && !at() && canSign() &&
  h("div", { class: "notice screen" }, h("div", { class: "fields" }, h("p", {}, t("decision.key")), keyChooser()));

export const numberField = (name, label, { required = false } = {}) => h("label", {}, label, h("input", { name, required, inputmode: "decimal", autocomplete: "off" }));

/** `options` are [value, label] pairs. None is preselected, unless it is the only one. */
export const choiceField = (name, label, options) => h("label", {}, label, h("select", { name, required: true },
  [...(options.length > 1 ? [["", ""]] : []), ...options].map(([value, words]) => h("option", { value }, words))));

/** Returns a form for one operation. `build` turns the form's values into `[signing account, fields of the operation]`. */
export function answerForm(operation, fields, build) {
  const result = h("div", {});
  const submit = acting(result, async () => {
    const [by, values] = build(Object.fromEntries(new FormData(form)));
    if (await review(operation, [{ by, steps: [{ number: 1, operations: [encodeOperation(operation, values)] }] }])) reload();
  });
  const form = h("form", {
    class: "filter screen",
    onsubmit: (event) => { event.preventDefault(); submit(event); },
    oninput: () => form.toggleAttribute("data-edited", true), // A new block must not clear her input.
  }, fields, h("button", { class: "first", name: operation }, said("act", operation)));
  return [form, result];
}
