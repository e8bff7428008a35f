// The form in which an investor answers a decision, and signs the answer with her key file.

import { at, reload } from "../address.js";
import { h } from "../dom.js";
import { signer } from "../keys.js";
import { acting } from "../parts.js";
import { said } from "../words.js";
import { encodeOperation } from "./operations.js";
import { review } from "./review.js";

export const mayAnswer = () => Boolean(signer()) && !at();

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
    oninput: () => form.toggleAttribute("data-unfolded", true), // A new block must not clear her input.
  }, fields, h("button", { class: "first", name: operation }, said("act", operation)));
  return [form, result];
}
