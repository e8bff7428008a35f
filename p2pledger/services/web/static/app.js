// The frame around all pages: it shows the page that the address names.

import { address, at, go, here, place } from "./address.js";
import { get, takeTokenFromLink, token } from "./api.js";
import { h, show } from "./dom.js";
import { EXTENSIONS } from "./extensions.js";
import { healthBanner, watchHealth } from "./health.js";
import { signOut, signer } from "./keys.js";
import { failure, heading, signInForm } from "./parts.js";
import { language, languages, loadWords, number, t, time, timeZone } from "./words.js";

/** Page -> the file that shows it. Several pages about one subject share a file. */
const PAGES = {
  overview: "overview",
  attention: "attention",
  search: "search",
  member: "member",
  members: "member",
  work: "work",
  instruction: "instruction",
  instructions: "instructions",
  exceptions: "instructions",
  draft: "drafts",
  drafts: "drafts",
  posted_draft: "posted_draft",
  statement: "statement",
  trades: "reports",
  reports: "reports",
  transaction: "transaction",
  instrument: "instrument",
  instruments: "instrument",
  decisions: "decisions",
  contract: "contract",
  record: "record",
  contracts: "contract",
  board: "board",
  book: "books",
  books: "books",
  trading_order: "books",
  repo: "repos",
  repos: "repos",
  application: "application",
  store: "store",
  program: "programs",
  programs: "programs",
  proposal: "proposals",
  proposals: "proposals",
  clearing: "clearing",
  order: "orders",
  orders: "orders",
  block: "blocks",
  blocks: "blocks",
  network: "network",
  proofs: "proofs",
  links: "ledger_links",
  ...Object.fromEntries(EXTENSIONS.flatMap(({ script, pages }) => pages.map((page) => [page, script]))),
};
/** Group -> its pages. The first row of the navigation has the groups, the second the pages of the current one. */
const MENU = {
  overview: ["overview"],
  desks: ["members", "work", "drafts"],
  settlement: ["trades", "instructions", "exceptions", "clearing", "links"],
  securities: ["instruments", "offerings", "books", "board", "repos", "contracts", "programs"],
  oversight: ["reports", "orders", "proposals"],
  network: ["network", "blocks", "proofs", "application"],
};
/** Page -> the list that it belongs to, where that is not its plural. */
const LISTS = {
  attention: "overview", decisions: "members", posted_draft: "drafts", statement: "members", trading_order: "books", transaction: "blocks", store: "application",
  ...Object.fromEntries(EXTENSIONS.flatMap(({ pages }) => pages.map((page) => [page, "instruments"]))),
  offering: "offerings", offerings: "offerings",
};

const main = h("main", { id: "main" });
let leave = new AbortController();

async function navigate({ isFirst = false } = {}) {
  takeTokenFromLink();
  leave.abort();
  leave = new AbortController();
  const { signal } = leave;
  const progress = h("div", { class: "progress" });
  document.body.append(progress);
  main.setAttribute("aria-busy", "true");
  await loadWords(place().parameters.get("lang"));
  const status = at() || token() ? await get("status").catch(() => null) : null;
  if (!signal.aborted && status?.is_guest && place().page === "overview") {
    history.replaceState(null, "", address("member", status.reader));
  }
  if (!signal.aborted) drawFrame(status);
  if (!main.firstChild) show(main, h("p", { class: "empty" }, t("loading")));
  const { page, id, parameters } = place();
  let shown;
  try {
    if (!Object.hasOwn(PAGES, page)) throw Object.assign(new Error(t("problem.no_page.detail", { page })), { code: "no_page" });
    const module = await import(`./pages/${PAGES[page]}.js`);
    shown = await module.default({ page, id, parameters, signal });
  } catch (error) {
    const again = () => navigate();
    shown = { title: t("problem"), body: [heading("", t("problem")), failure(error, again)] };
  }
  progress.remove();
  if (signal.aborted) return;
  document.title = `${shown.title} – p2pledger`;
  show(main, shown.body);
  main.removeAttribute("aria-busy");
  if (!isFirst) {
    scrollTo(0, 0);
    main.querySelector("h1")?.focus();
  }
}

// --- the frame -------------------------------------------------------------------------------------------------------

const frame = h("div", { class: "frame" });
const footer = h("footer");
const skip = h("a", { class: "skip visually-hidden", href: "#main", onclick: (event) => { event.preventDefault(); main.querySelector("h1")?.focus(); } });

/** `status` says who reads, and which block answers for the past; null where that is not asked or not known. */
function drawFrame(status) {
  const { page, parameters } = place();
  document.body.dataset.guest = status?.is_guest ? page : "";
  show(frame,
    h("header", { class: "masthead" },
      h("a", { class: "brand", href: address("overview") }, h("img", { src: "icon.svg", alt: "p2pledger" }), h("span", {}, "p2pledger")),
      searchForm(parameters.get("search")),
      h("div", { class: "live", role: "status" }, h("span", { class: "on" }, t("live.on")), h("span", { class: "behind" }, t("live.behind")), h("span", { class: "lost" }, t("live.lost"))),
      h("div", { class: "switches" }, momentSwitch(), languageSwitch(), themeSwitch(), readerSwitch(status))),
    status?.is_guest ? guestNavigation(page, status.reader) : navigation(page),
    healthBanner(),
    h("div", { class: "stale", role: "alert" }, h("p", {}, t("stale"))),
    at() && h("div", { class: "past", role: "status" },
      h("p", {}, status && [t("past.shown", { height: number(status.at.height) }), " (", time(status.at.time), ") "], h("a", { href: here({ at: null }) }, t("past.leave")))));
  show(footer, h("span", {}, t("footer.times", { zone: timeZone() })), h("a", { href: "api/v1/openapi.json" }, t("footer.api")));
  show(skip, t("skip"));
}

function navigation(page) {
  const current = LISTS[page] ?? (Object.hasOwn(PAGES, `${page}s`) ? `${page}s` : page);
  const siblings = Object.values(MENU).find((names) => names.includes(current)) ?? [];
  return h("nav", { "aria-label": t("menu") },
    h("div", { class: "pages" }, Object.entries(MENU).map(([group, names]) =>
      h("a", { href: address(names[0]), title: names.map((name) => t(`menu.${name}`)).join(" · "), "aria-current": names === siblings && "true" }, t(`group.${group}`)))),
    siblings.length > 1 && h("div", { class: "subpages" }, h("div", { class: "pages" }, siblings.map((name) =>
      h("a", { href: address(name), "aria-current": name === current && "page" }, t(`menu.${name}`))))));
}

/** A party that is not a member gets one row, with its own business. */
function guestNavigation(page, party) {
  const items = [
    ["member", party, t("menu.own")], ["decisions", party, t("decision.all")], ["statement", party, t("statement")],
    ...["offerings", "instruments", "drafts"].map((name) => [name, "", t(`menu.${name}`)]),
  ];
  return h("nav", { "aria-label": t("menu") }, h("div", { class: "pages" }, items.map(([name, id, label]) =>
    h("a", { href: address(name, id), "aria-current": [page, `${page}s`].includes(name) && "page" }, label))));
}

function readerSwitch(status) {
  const name = signer()?.name || status?.reader;
  return h("details", { class: "menu" },
    h("summary", {}, token() ? h("bdi", {}, name || t("token")) : t("sign_in")),
    token() ? h("form", {},
      h("a", { href: address("work") }, t("menu.work")),
      h("button", { type: "button", onclick: () => { signOut(); navigate(); } }, t("sign_out"))) : signInForm());
}

function searchForm(asked) {
  const submit = (event) => {
    event.preventDefault();
    const text = new FormData(event.currentTarget).get("search").trim();
    if (text) go(address("search", text));
  };
  return h("form", { class: "search", role: "search", action: "./", onsubmit: submit },
    h("input", { type: "search", name: "search", value: asked, "aria-label": t("search"), placeholder: t("search.hint"), "aria-keyshortcuts": "/", autocomplete: "off", spellcheck: "false" }));
}

/** Reads the ledger as it was: by a height, or by a moment in the zone of who reads. */
function momentSwitch() {
  const submit = (event) => {
    event.preventDefault();
    const { height, moment } = Object.fromEntries(new FormData(event.currentTarget));
    go(here({ at: height || (moment && new Date(moment).toISOString()) }));
  };
  return h("details", { class: "menu" },
    h("summary", {}, t("as_of"), " ", at() ? (at().includes(":") && Date.parse(at()) ? time(at(), { seconds: false }) : at()) : t("now")),
    h("form", { onsubmit: submit },
      h("label", {}, t("past.moment"), h("input", { type: "datetime-local", name: "moment", step: 1 })),
      h("label", {}, t("past.height"), h("input", { type: "number", name: "height", min: 0, inputmode: "numeric" })),
      h("button", { class: "first" }, t("past.show"))));
}

const languageSwitch = () =>
  h("select", { "aria-label": t("language"), onchange: (event) => go(here({ lang: event.currentTarget.value })) },
    languages.map(([code, name]) => h("option", { value: code, lang: code, selected: code === language() }, name)));

function themeSwitch() {
  const choose = (theme) => {
    localStorage.setItem("theme", theme);
    document.documentElement.dataset.theme = theme;
  };
  return h("select", { "aria-label": t("theme"), onchange: (event) => choose(event.currentTarget.value) },
    ["system", "light", "dark"].map((theme) =>
      h("option", { value: theme, selected: theme === (localStorage.getItem("theme") ?? "system") }, t(`theme.${theme}`))));
}

// --- what happens ----------------------------------------------------------------------------------------------------

document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "system";

document.addEventListener("click", (event) => {
  for (const menu of document.querySelectorAll(".menu[open]")) menu.open = menu.contains(event.target);
  const anchor = event.target.closest("a[href]");
  const isPlain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
  const target = anchor?.getAttribute("href") ?? "";
  if (isPlain && /^(\?|\.\/$)/.test(target)) {
    event.preventDefault();
    go(target);
  }
});

document.addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, select, textarea");
  if (event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey && !event.altKey) {
    event.preventDefault();
    document.querySelector(".search input").select();
  }
  if (event.key === "Escape") {
    document.querySelector(".menu[open] summary")?.focus();
    document.querySelector(".menu[open]")?.removeAttribute("open");
  }
});

addEventListener("navigate", () => navigate());
addEventListener("popstate", () => navigate());

await loadWords(place().parameters.get("lang"));
document.body.append(skip, frame, main, footer);
watchHealth();
await navigate({ isFirst: true });
