// The layout of a page that lists the terms of one record.

import { h } from "../dom.js";
import { text } from "../links.js";
import { block, heading, record } from "../parts.js";
import { t, time } from "../words.js";

export const termsPage = (id, { kind, title, state, terms, beside = [] }) => ({
  title: `${kind} ${title}`,
  body: [
    heading(kind, text(title), state),
    h("div", { class: "sections" }, block(t("terms"), record([...terms, [t("identifier"), h("code", {}, id)]])), beside),
  ],
});

export const minute = (moment) => moment && time(moment, { seconds: false });
export const listed = (items) => (items.length ? items.map((item) => h("div", {}, item)) : null);
