// The settled trades of all venues; and the reports on fails, venues and exposure.

import { address, go, here } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { asset, link, namedAsset, partyLabel, reference, short, text } from "../links.js";
import { acting, dayChooser, empty, failure, heading, mark, pages, section, table } from "../parts.js";
import { amount, duration, number, period, said, t, time } from "../words.js";

export default async function ({ page, id, parameters, signal }) {
  const title = t(`menu.${page}`);
  const days = Object.fromEntries((page === "trades" ? ["first", "last"] : ["first"]).map((name) => [name, parameters.get(name) ?? ""]));
  const { first, last } = period(days);
  const subject = Object.fromEntries(["party", "asset"].map((name) => [name, parameters.get(name) ?? ""]));
  const sections = page === "trades" ? [section("", () => pages("trades", { asset: id, first, last, limit: 50 }), tradeTable, { live: signal })] : [
    report(t("report.fails"), (options) => get("reports/fails", { first, limit: 1, ...options }), failTable, t("report.long_period")),
    report(t("report.venues"), (options) => get("reports/venues", { first, ...options }), venueTable, t("report.long_period")),
    report(t("report.exposure"), (options) => pages("reports/exposure", { ...subject, ...options }), exposureTable, t("report.long_exposure"), subjectChooser(subject)),
    section(t("report.valued"), () => valuation(parameters, subject.party), valuedReport, { wide: true }),
  ];
  return { title, body: [heading(text(id), title), dayChooser(days), h("div", { class: "sections" }, await Promise.all(sections))] };
}

/**
 * A report that is shown at once only if it is quick. Otherwise `advice` stands beside a button that computes it.
 *
 * `form` narrows the question. A refusal is shown below it, so that the reader can correct the choice.
 */
function report(title, load, view, advice, form = null) {
  const loadQuickly = () => load({ only_quick: true }).then((answer) => ({ answer }), (error) => {
    if (error.code === "too_many_rows" || (form && error.code !== "not_entitled")) return { error };
    throw error;
  });
  const offer = () => {
    const result = h("div", {});
    const compute = acting(result, async (button) => {
      const answer = await load({});
      button.closest("p").remove();
      return view(answer);
    });
    return [empty(advice, h("button", { type: "button", onclick: compute }, t("report.compute"))), result];
  };
  const shown = ({ answer, error }) => [form, answer ? view(answer) : error.code === "too_many_rows" ? offer() : failure(error)];
  return section(title, loadQuickly, shown, { wide: true });
}

function choose(event) {
  event.preventDefault();
  go(here(Object.fromEntries(new FormData(event.currentTarget))));
}

const subjectChooser = (subject) =>
  h("form", { class: "filter", onsubmit: choose },
    h("label", {}, t("report.party"), h("input", { name: "party", value: subject.party })),
    h("label", {}, t("asset"), h("input", { name: "asset", value: subject.asset })),
    h("button", {}, t("days.show")));

/** Reports name a party by its name, or by its account where it has none. */
const party = (name, label) => link(address("member", name), /^[0-9a-f]{64}$/.test(name) ? short(name) : text(label || partyLabel(name)));
const figure = (field, write = amount) => ({ head: t(`report.${field}`), cell: (line) => (line[field] === null ? "–" : write(line[field])), number: true });
const worth = () => ({ head: t("report.value"), cell: (line) => (line.value === null ? "–" : amount(line.value, line.money)), number: true });

const tradeTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("menu.trades"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("time"), cell: (line) => [["book", "sale", "allotment"].includes(line.way) ? link(address("block", line.height), time(line.time)) : reference(line.way === "instruction" ? line.way : "transaction", line.id, time(line.time)), h("span", { class: "why" }, text(line.reference))] },
      { head: t("venue"), cell: (line) => (line.venue ? party(line.venue) : t("report.direct")) },
      { head: t("asset"), cell: (line) => namedAsset(line, "security") },
      { head: t("report.seller"), cell: (line) => party(line.seller, line.seller_label) },
      { head: t("report.buyer"), cell: (line) => party(line.buyer, line.buyer_label) },
      figure("quantity"),
      figure("price"),
      worth(),
    ],
  }) : empty(t("report.no_trades"));

const failTable = ({ groups }) =>
  groups.length ? table({
    caption: t("report.fails"),
    saves: true,
    rows: groups,
    columns: [
      { head: t("by_what"), cell: (line) => said("grouping", line.by) },
      { head: t("about"), cell: (line) => (line.by === "reason" ? [h("code", {}, line.group), " ", said("code", line.group)] : text(line.group)) },
      figure("count", number),
      worth(),
    ],
  }) : empty(mark("good", t("report.no_fails")));

const venueTable = ({ lines }) =>
  lines.length ? table({
    caption: t("report.venues"),
    saves: true,
    rows: lines,
    columns: [
      { head: t("venue"), cell: (line) => party(line.venue) },
      ...["settled", "failed", "waiting", "book_trades"].map((field) => figure(field, number)),
      ...["p50_s", "p99_s", "due_p99_s"].map((field) => figure(field, (seconds) => duration(1000 * seconds))),
    ],
  }) : empty(t("report.no_venues"));

const exposureTable = ({ rows, more }) =>
  rows.length ? table({
    caption: t("report.exposure"),
    saves: true,
    rows,
    more,
    columns: [
      { head: t("report.debtor"), cell: (line) => party(line.debtor), by: (line) => line.debtor },
      { head: t("report.creditor"), cell: (line) => (line.has_account ? party(line.creditor) : text(line.creditor)), by: (line) => line.creditor },
      { head: t("asset"), cell: (line) => namedAsset(line), by: (line) => line.asset },
      ...["gross", "net", "secured", "conditional"].map((field) => figure(field)),
    ],
  }) : empty(t("report.no_exposure"));

/** A refusal is shown below the form, so that the reader can correct the choice. */
async function valuation(parameters, party) {
  const chosen = Object.fromEntries(["money", "publisher", "grouping"].map((name) => [name, parameters.get(name) ?? ""]));
  chosen.grouping ||= "party";
  return { chosen, party, ...(chosen.money ? await get("reports/valued-exposure", { ...chosen, party, limit: 1000 }).catch((error) => ({ error })) : {}) };
}

function valuedReport({ chosen, party, error, lines, next, inside, members, prices, graph, drawn }) {
  const form = h("form", { class: "filter", onsubmit: choose },
    h("label", {}, t("report.party"), h("input", { name: "party", value: party })),
    h("label", {}, t("report.money"), h("input", { name: "money", value: chosen.money, placeholder: "CNY@ICBC", required: true })),
    h("label", {}, t("report.publisher"), h("input", { name: "publisher", value: chosen.publisher })),
    h("label", {}, t("report.group"), h("select", { name: "grouping" },
      ["party", "direct", "ultimate"].map((value) => h("option", { value, selected: value === chosen.grouping }, t(`report.by_${value}`))))),
    h("button", {}, t("days.show")));
  if (!lines) return [form, error && failure(error)];
  const word = (field) => ({ head: t(`report.${field}`), cell: (line) => text(line[field]) });
  const part = (title, rows, columns) => rows.length > 0 && [h("h3", {}, t(title)), table({ caption: t(title), saves: true, rows, columns })];
  const sums = [word("debtor"), word("creditor"), ...["gross", "net", "secured", "conditional"].map((field) => figure(field)),
    { head: t("report.unvalued"), cell: (line) => line.unvalued.map((each) => [asset(each), " "]) }];
  return [
    form,
    drawn > 0 && h("figure", { class: "graph" },
      h("img", { src: `data:image/svg+xml,${encodeURIComponent(graph)}`, alt: t("report.legend") }),
      h("figcaption", {}, t("report.legend"))),
    lines.length + inside.length === 0 && empty(t("report.no_exposure")),
    part("report.between", lines, sums),
    next > 0 && empty(t("report.largest_only")),
    part("report.inside", inside, sums),
    part("report.members", members, [word("party"), word("group"), word("flag")]),
    part("report.prices", prices, [
      { head: t("asset"), cell: (line) => namedAsset(line) },
      { head: t("report.price"), cell: (line) => (line.price === null ? mark("bad", t(`report.${line.status}`)) : amount(line.price)), number: true },
      word("source"),
    ]),
  ];
}
