// The few parts of which all pages are made. They look and behave alike wherever they stand.

import { go, here, reload } from "./address.js";
import { get, setToken } from "./api.js";
import { csvOf } from "./csv.js";
import { h, renew, show } from "./dom.js";
import { canSign, signIn, signOut } from "./keys.js";
import { keepFresh } from "./live.js";
import { number, said, t } from "./words.js";

/** The head of a page: what kind of thing it is about, its name, and its state in a word. */
export function heading(kind, title, ...beside) {
  return h("header", { class: "heading" },
    kind && h("p", { class: "kind" }, kind),
    h("h1", { tabindex: -1 }, title),
    beside.length ? h("div", { class: "beside" }, beside) : null);
}

const PATIENCE_MS = 1000;
const POLL_MS = 10_000;
const MAX_DOWNLOAD_ROWS = 10_000;

/** A table's element -> `{arrangement, arrange}`, which read and set how its reader has sorted and unfolded it. */
const tables = new WeakMap();

/** What an answer says, whichever block it is of. */
const gist = (answer) => JSON.stringify(answer, (name, value) => (name === "at" ? undefined : name === "next" ? Boolean(value) : value));

/** An element that shows an answer, and the newer ones that differ from it, until `signal` ends that. */
export function following(signal, load, view, answer) {
  const body = h("div", {}, view(answer));
  let shown = gist(answer);
  keepFresh(signal, async () => {
    const fresh = await load();
    // The answer has only the first page of an unfolded table.
    if (gist(fresh) === shown && !body.querySelector("[data-unfolded]")) return;
    // A form keeps what its reader has typed, or is about to type. The frame then says that the page is not current.
    if (body.querySelector("[data-edited], form :is(input, select):focus")) throw new Error("a form is in use");
    const next = h("div", {}, view(fresh));
    await arrangeAlike(body, next);
    shown = gist(fresh);
    renew(body, [...next.childNodes]);
  }, { pollMs: POLL_MS });
  return body;
}

/** Sorts and unfolds the tables in `next` like those with the same captions in `present`. */
async function arrangeAlike(present, next) {
  const byCaption = (part) => Map.groupBy(part.querySelectorAll("table"), (each) => each.caption.textContent);
  const before = byCaption(present);
  for (const [caption, found] of byCaption(next)) {
    for (const [place, each] of found.entries()) {
      const earlier = tables.get(before.get(caption)?.[place]);
      if (earlier) await tables.get(each).arrange(earlier.arrangement);
    }
  }
}

/**
 * A part of a page that is read on its own: where that fails or takes long, the rest of the page stands.
 *
 * live  a signal: until it ends, the part follows the ledger
 */
export async function section(title, load, view, { wide = false, live = null } = {}) {
  const body = h("div", { "aria-busy": "true" }, empty(t("loading")));
  const fill = async () => {
    try {
      const answer = await load();
      show(body, live ? following(live, load, view, answer) : view(answer));
    } catch (error) {
      body.toggleAttribute("data-denied", error.code === "not_entitled");
      show(body, failure(error, fill));
    }
    body.removeAttribute("aria-busy");
  };
  await Promise.race([fill(), new Promise((done) => setTimeout(done, PATIENCE_MS))]);
  return block(title, body, { wide });
}

/** A part of a page that is there already. */
export const block = (title, body, { wide = false } = {}) =>
  h("section", { class: wide ? "wide" : null }, title && h("h2", {}, title), body);

/** What went wrong, and what to do next. */
export function failure(error, again = null) {
  if (!error.code) console.error(error);
  return h("div", { class: "failure", role: "alert" },
    h("p", {}, mark("bad", said("problem", error.code ?? "page"))),
    error.message && h("p", {}, h("bdi", {}, error.message)),
    error.hint && h("p", {}, h("bdi", {}, error.hint)),
    NEEDS_TOKEN.has(error.code) ? signInForm() : again && h("button", { type: "button", onclick: again }, t("again")));
}

const NEEDS_TOKEN = new Set(["not_entitled", "no_member", "bad_token", "late_token", "foreign_token"]);

/** A listener that does some work, once at a time. `result` shows what the work gives, or why it failed. */
export const acting = (result, work) => async ({ currentTarget: control }) => {
  if (control.ariaDisabled) return;
  control.ariaDisabled = "true";
  try {
    show(result, await work(control));
  } catch (error) {
    show(result, failure(error));
  }
  control.ariaDisabled = null;
  if (control.type === "file") control.value = "";
};

export function keyChooser() {
  const result = h("div", {});
  const chosen = acting(result, async ({ files: [file] }) => file && signIn(file).then(reload));
  return [h("label", {}, t("key.file"), h("input", { type: "file", name: "key", onchange: chosen })), h("small", {}, t("key.stays")), result];
}

export function signInForm() {
  const submit = (event) => {
    event.preventDefault();
    signOut();
    setToken(event.currentTarget.elements.token.value);
    reload();
  };
  return h("form", { class: "fields", onsubmit: submit },
    canSign() && keyChooser(),
    h("label", {}, t("token"), h("input", { name: "token", pattern: "\\s*[\\w\\-]+\\s*", autocomplete: "off", spellcheck: "false" })),
    h("small", {}, t("token.make"), " ", h("code", {}, "p2pledger node web token --as NAME")),
    h("button", {}, t("token.use")));
}

/** Hands bytes to the browser as a download. */
export function save(data, name) {
  const file = URL.createObjectURL(new Blob([data]));
  h("a", { href: file, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(file), 60_000);
}

/** Shows this page for other days: `{first, last}`. Other parameters then get the `changes`. */
export function dayChooser(days, changes = {}) {
  const submit = (event) => {
    event.preventDefault();
    go(here({ ...changes, ...Object.fromEntries(new FormData(event.currentTarget)) }));
  };
  return h("form", { class: "filter", onsubmit: submit },
    Object.entries(days).map(([name, value]) => h("label", {}, t(`days.${name}`), h("input", { type: "date", name, value }))),
    h("button", {}, t("days.show")));
}

/** Nothing is there: which is good, or what can be done about it. */
export const empty = (sentence, ...next) => h("p", { class: "empty" }, sentence, next.length ? [" ", next] : null);

const SIGNS = { good: "✓", bad: "✕", wait: "…", warn: "!", plain: "·" };

/** A state in a word, with a sign before it, since not everybody sees the colour. */
export const mark = (kind, word) =>
  h("span", { class: `mark ${kind}` }, h("span", { "aria-hidden": "true" }, SIGNS[kind]), " ", word);

/** Names and values: `record([["Issuer", node], ...])`. Those without a value are left out. */
export const record = (rows) =>
  h("dl", { class: "record" },
    rows.filter(([, value]) => value !== null && value !== undefined && value !== "")
      .map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));

/** Steps in their order: `{name, time, note, state}`, where the state is done, failed or open. */
export const timeline = (steps) =>
  h("ol", { class: "timeline" },
    steps.map((step) =>
      h("li", { class: step.state },
        h("strong", {}, step.name),
        h("span", { class: "visually-hidden" }, ` (${t(`step.${step.state}`)})`),
        step.time && h("span", { class: "when" }, step.time),
        step.note && h("p", {}, step.note))));

/** Figures that one looks at first: `[[label, node, note], ...]`. */
export const figures = (items) =>
  h("dl", { class: "figures" }, items.map(([label, value, note]) =>
    h("div", {}, h("dt", {}, label), h("dd", {}, value, note && h("small", {}, note)))));

/**
 * A table.
 *
 * columns  [{head, cell: (row) => node, by: (row) => what to sort by, number: true}]
 * more     reads the next page: () => {rows, more}; null where this is all
 * saves    whether it can be downloaded, with its further pages
 */
export function table({ caption, columns, rows, more = null, sorts = true, saves = false }) {
  let [shown, sorted, down] = [[...rows], null, false];
  const body = h("tbody", { role: "rowgroup" });
  const [foot, saved] = [h("div", { class: "more" }), h("div", { role: "status" })];

  const line = (row) =>
    h("tr", { role: "row" }, columns.map((column) => {
      const inside = h("div", {}, column.cell(row));
      return h("td", { role: "cell", class: column.number ? "number" : null, "data-head": column.head }, inside.hasChildNodes() ? inside : null);
    }));

  const heads = columns.map((column) =>
    h("th", { role: "columnheader", scope: "col", class: column.number ? "number" : null },
      sorts && column.by && rows.length > 1 ? h("button", { type: "button", onclick: () => sort(column, sorted === column ? !down : Boolean(column.number)) }, column.head) : column.head));

  function sort(column, isDown) {
    [sorted, down] = [column, isDown];
    heads.forEach((head, place) => {
      if (columns[place] === column) head.setAttribute("aria-sort", down ? "descending" : "ascending");
      else head.removeAttribute("aria-sort");
    });
    draw();
  }

  const inOrder = (found) => (sorted ? found.toSorted((one, other) => compare(sorted.by(one), sorted.by(other)) * (down ? -1 : 1)) : found);

  function draw() {
    show(body, inOrder(shown).map(line));
    show(foot, more && [
      h("span", { role: "status" }, t("table.shown", { count: number(shown.length) })),
      h("button", { type: "button", onclick: further }, t("table.more")),
    ], saves && [h("button", { type: "button", class: "download", onclick: acting(saved, download) }, t("table.download")), saved]);
  }

  async function unfold(minRows) {
    ({ rows: shown, more } = await readOn({ rows: shown, more }, minRows));
    body.dataset.unfolded = "";
  }

  /** `arrangement` is asked again after the pages have come, since the reader may have sorted meanwhile. */
  async function arrange(arrangement) {
    if (arrangement().minRows) await unfold(arrangement().minRows);
    const { head, isDown, minRows } = arrangement();
    const column = columns.find((each) => each.by && each.head === head);
    if (column) sort(column, isDown);
    else if (minRows) draw();
  }

  async function download() {
    const all = await readOn({ rows: shown, more }, MAX_DOWNLOAD_ROWS);
    const cut = all.more && t("table.cut", { count: number(all.rows.length) });
    const ordered = inOrder(all.rows);
    const cells = columns.map(({ head, number: isNumber, cell }) => ({ head, isNumber, cells: ordered.map((row) => h("div", {}, cell(row))) }));
    save(csvOf(cells, (head) => t("table.unit", { head })), `${caption}${cut ? ` (${cut})` : ""}.csv`);
    return cut && h("p", { class: "notice" }, t("table.cut.note", { cut }));
  }

  async function further(event) {
    event.currentTarget.disabled = true;
    try {
      const page = await more();
      [shown, more] = [shown.concat(page.rows), page.more];
      body.dataset.unfolded = "";
      draw();
      foot.querySelector("button")?.focus();
    } catch (error) {
      show(foot, failure(error, further));
    }
  }

  draw();
  const element = h("table", { role: "table" },
    h("caption", { class: "visually-hidden" }, caption),
    h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, heads)),
    body);
  const arrangement = () => ({ head: sorted?.head, isDown: down, minRows: "unfolded" in body.dataset ? shown.length : 0 });
  tables.set(element, { arrangement, arrange });
  return [element, foot];
}

/** Texts as people order them, so that amounts and dates, which are texts, come in order, too. */
const order = new Intl.Collator("en", { numeric: true });
const isNumber = (value) => value !== "" && !Number.isNaN(Number(value));
const compare = (one, other) =>
  isNumber(one) && isNumber(other) ? Number(one) - Number(other) : order.compare(String(one ?? ""), String(other ?? ""));

/** Rows in the order of a field. The API lists most things by identifier, which means nothing to a reader. */
export const sortedBy = (rows, key) => rows.toSorted((one, other) => compare(key(one), key(other)));

/** Reads a list by pages: `{rows, more}` for ``table``. `field` is that of the lines in the answer. */
export async function pages(path, parameters = {}, field = "lines") {
  const answer = await get(path, parameters);
  const next = answer.next && Object.fromEntries(new URL(answer.next, location.href).searchParams);
  return { rows: answer[field], more: next ? () => pages(path, { ...parameters, ...next }, field) : null, answer };
}

/** Like `pages`, but reads on until the list ends or has `maxRows`. */
export const allPages = async (path, parameters, maxRows = Infinity) => readOn(await pages(path, parameters), maxRows);

async function readOn(first, maxRows) {
  const found = { ...first, rows: [...first.rows] };
  while (found.more && found.rows.length < maxRows) {
    const { rows, more } = await found.more();
    found.rows.push(...rows);
    found.more = more;
  }
  return found;
}

/** Rows that are already read, as pages for `table`: drawing thousands at once would stall the browser. */
export function inPages(rows, minRows = 0) {
  const size = Math.max(100, minRows);
  return { rows: rows.slice(0, size), more: rows.length > size ? () => inPages(rows.slice(size)) : null };
}
