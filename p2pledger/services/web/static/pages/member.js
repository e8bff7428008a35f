// The desk of a party: what waits for it, what is due, what fails and why, and what it holds. First of all parties.

import { address } from "../address.js";
import { get, part } from "../api.js";
import { h, renew, show } from "../dom.js";
import { deciding } from "../extensions.js";
import { account, APPLICATION, link, namedAsset, reference, referenced, sentence, text } from "../links.js";
import { allPages, block, empty, figures, following, heading, inPages, mark, pages, section, sortedBy, table } from "../parts.js";
import { amount, duration, minus, number, said, t, time } from "../words.js";
import { negotiationTable } from "./board.js";
import { tradingOrderTable } from "./books.js";
import { contractTable } from "./contract.js";
import { draftTable, waitingDrafts } from "./drafts.js";
import { instructionTable, withOwnReferences } from "./instructions.js";
import { ladders } from "./ladder.js";
import { obligationTable } from "./obligations.js";
import { penaltyTable } from "./penalties.js";
import { repoTable } from "./repos.js";

export default async function ({ page, id, signal }) {
  return page === "members" || !id ? all() : desk(id, signal);
}

async function all() {
  const { rows, more } = await pages("parties", { limit: 200 });
  return {
    title: t("menu.members"),
    body: [
      heading("", t("menu.members")),
      block("", table({
        caption: t("menu.members"),
        saves: true,
        rows: sortedBy(rows, (each) => each.name),
        more,
        columns: [
          { head: t("party"), cell: (each) => account({ account: each.account, account_name: each.name }), by: (each) => each.name },
          { head: t("roles"), cell: (each) => each.roles.map((role) => said("role", role)).join(", "), by: (each) => each.roles[0] ?? "" },
          { head: "LEI", cell: (each) => each.lei && h("code", {}, each.lei) },
          { head: t("country"), cell: (each) => each.country, by: (each) => each.country },
        ],
      })),
    ],
  };
}

async function desk(who, signal) {
  const path = `parties/${part(who)}`;
  const party = await get(path);
  const trades = async (list) => withOwnReferences(await pages(list, { party: who }), party);
  const load = () => Promise.all([get(`${path}/positions`), trades("exceptions"), trades("due"), waitingDrafts(who), allPages("views/customer_holdings", { party: who })]);
  const customers = (limit) => pages(`${path}/customers`, { holdings: true, limit });
  const [today, markets, status, first] = await Promise.all([load(), get("markets"), get("status", { at: "" }), customers(1).catch(() => null)]);
  const defaults = markets.lines.filter((line) => line.defaults.some((each) => party.accounts.includes(each)));
  // Tasks cost as much as all open trades, so the rest of the page does not wait for them.
  const [summary, taskList, newest] = [h("div", {}), h("div", { class: "sections" }), { today, tasks: null }];
  const summarising = (name, view) => (answer) => {
    newest[name] = answer;
    renew(summary, dayFigures(newest.today, newest.tasks));
    taskList.hidden = newest.tasks?.lines.length === 0;
    return view(answer);
  };
  const [tasks, ...ahead] = await Promise.all([
    section(t("desk.tasks"), () => get(`${path}/tasks`), summarising("tasks", taskTable), { wide: true, live: signal }),
    first?.rows.length > 0 && section(t("desk.customers"), () => customers(100), customerTable, { wide: true, live: signal }),
    section(t("ladder"), () => get(`${path}/ladder`), ladders, { wide: true, live: signal }),
    section(t("desk.income"), () => get(`${path}/income`), incomeTable, { wide: true, live: signal }),
    section(t("obligations"), () => pages(`${path}/obligations`), obligationTable, { wide: true, live: signal }),
    section(t("penalties"), () => pages(`${path}/penalties`), penaltyTable, { wide: true, live: signal }),
    section(t("book.open_orders"), () => pages(`${path}/trading-orders`), tradingOrderTable, { wide: true, live: signal }),
    section(t("board.negotiations"), () => pages("views/negotiations", { party: who }), negotiationTable, { wide: true, live: signal }),
    section(t("menu.repos"), () => pages("repos", { party: who }), repoTable, { wide: true, live: signal }),
    section(t("menu.contracts"), () => get(`${path}/contracts`), contractTable, { wide: true, live: signal }),
  ]);
  const name = who === APPLICATION ? t("application.account") : party.account_label || party.name || who;
  return {
    title: t("desk.title", { party: name }),
    body: [
      heading([t("desk"), party.roles.length > 0 && ` · ${party.roles.map((role) => said("role", role)).join(", ")}`], text(name),
        defaults.map((line) => link(address("clearing", line.market), mark("bad", t("desk.default", { market: line.market })))),
        h("div", { class: "choices" }, link(address("work", who), t("menu.work")), link(address("decisions", who), t("decision.all")), link(address("statement", who), t("statement")), !status.is_guest && link(address("proofs", "", { account: who }), t("proof.get")))),
      summary,
      show(taskList, tasks),
      h("div", { class: "sections" }, following(signal, load, summarising("today", day), today)),
      h("div", { class: "sections" }, ahead),
    ],
  };
}

/** `tasks` is null until they have come. */
function dayFigures([held, stuck, due, drafts], tasks) {
  const count = ({ rows, more }, kind) => h("span", { class: rows.length > 0 && kind }, number(rows.length), more && "+");
  return figures([
    [t("desk.tasks"), tasks ? count({ rows: [...tasks.lines, ...drafts.lines] }, "warn") : "…"],
    [t("desk.fails"), count(stuck, "bad")],
    [t("desk.due"), count(due, null)],
    ...held.lines.filter((line) => /^[A-Z]{3}@/.test(line.asset)).map((line) => [t("desk.cash", { asset: line.asset }), number(free(line)), text(line.account_label)]).slice(0, 2),
  ]);
}

function day([held, stuck, due, drafts, atBrokers]) {
  const shares = atBrokers.rows.filter((line) => line.is_share).map(shareAsPosition);
  const wide = (title, body) => block(title, body, { wide: true });
  return h("div", { class: "sections" },
    drafts.lines.length > 0 && wide(t("draft.yours"), draftTable(drafts)),
    wide(t("desk.fails"), instructionTable(t("desk.fails"), mark("good", t("desk.no_fails")))(stuck)),
    wide(t("desk.due"), instructionTable(t("desk.due"), t("desk.no_due"))(due)),
    wide(t("desk.positions"), positions([...held.lines, ...shares])));
}

function taskTable({ party, lines, time: now }) {
  const left = (deadline) => Date.parse(deadline) - Date.parse(now);
  return table({
    caption: t("desk.tasks"),
    saves: true,
    ...inPages(lines),
    columns: [
      { head: t("task"), cell: (task) => taskLink(task, party), by: (task) => task.what },
      { head: t("about"), cell: (task) => sentence(task.sentence) },
      lines.some((task) => task.account !== party) && { head: t("account"), cell: (task) => account(task), by: (task) => task.account_name ?? "" },
      {
        head: t("until"),
        by: (task) => task.deadline_at ?? "9",
        cell: (task) => task.deadline_at && [time(task.deadline_at), h("span", { class: "why" },
          left(task.deadline_at) > 0 ? t("time_left", { time: duration(left(task.deadline_at)) }) : mark("bad", t("overdue")))],
      },
    ].filter(Boolean),
  });
}

/** Task -> the kind of object in its reference, where that has a page. */
const OBJECTS = {
  correct_instruction: "instruction",
  add_legs: "instruction", affirm: "instruction", buy_in: "instruction", cancel: "instruction", compare: "instruction", cover: "instruction", deliver: "instruction", set_hold: "instruction",
  publish_value: "contract", release_collateral: "contract", secure_contract: "contract", transfer: "contract",
  resume_book: "book", close_out_repos: "repo", cover_repo: "repo", move_repo_margin: "repo",
  report_milestone: "offering", reveal_secret: "offering", subscribe: "offering",
  appeal_order: "order", review_appeal: "order",
  review_draft: "posted_draft", sign_draft: "posted_draft",
};

function taskLink(task, party) {
  const label = said("task", task.what);
  if (task.what === "cast_vote") return link(address("proposals"), label);
  if (task.what === "approve_request") return link(address("work", party, { only: "approvals" }), label);
  if (deciding(task)) return link(address("decisions", party), label);
  // The reference of a serviced bond or a mirror is its asset.
  return task.reference.includes("@") ? reference("instrument", task.reference, label) : referenced(OBJECTS[task.what], task, label);
}

/** A customer's share of an omnibus account, in the shape of a position. */
const shareAsPosition = (line) =>
  ({ ...line, total: line.free, buckets: [{ bucket: "free", amount: line.free }], held: Number(line.frozen) ? [{ bucket: "free", amount: line.frozen }] : [], orders: [] });

function positions(lines) {
  if (!lines.length) return empty(t("desk.no_positions"));
  return table({
    caption: t("desk.positions"),
    saves: true,
    rows: lines,
    columns: [
      { head: t("asset"), cell: namedAsset, by: (line) => line.asset },
      { head: t("account"), cell: (line) => [account(line), line.is_share && h("span", { class: "why" }, said("bucket", "share"))], by: (line) => line.account_name ?? line.account },
      { head: t("total"), cell: (line) => amount(line.total), by: (line) => line.total, number: true },
      { head: t("bucket.free"), cell: (line) => amount(free(line)), by: free, number: true },
      { head: t("set_aside"), cell: (line) => setAside(line) },
    ],
  });
}

/** A line for each holding of a broker's customers, and one for each empty sub-account. */
function customerLines({ rows, more }) {
  const lines = rows.flatMap(({ holdings, ...place }) => (holdings.length ? holdings.map((holding) => ({ ...place, holding })) : [place]));
  return { rows: lines, more: more && (async () => customerLines(await more())) };
}

function customerTable(page) {
  const figure = (head, value) => ({ head, cell: ({ holding }) => holding && amount(value(holding)), by: ({ holding }) => (holding ? value(holding) : "0"), number: true });
  return table({
    caption: t("desk.customers"),
    saves: true,
    ...customerLines(page),
    columns: [
      { head: t("desk.customer"), cell: (line) => text(line.customer_name), by: (line) => line.customer_name },
      { head: t("account"), cell: (line) => [account(line), line.holding?.is_share && h("span", { class: "why" }, said("bucket", "share"))] },
      { head: t("asset"), cell: ({ holding }) => (holding ? namedAsset(holding) : t("desk.no_positions")), by: ({ holding }) => holding?.asset ?? "" },
      figure(t("bucket.free"), (holding) => minus(holding.free, holding.frozen)),
      figure(t("set_aside"), (holding) => holding.locked),
      figure(t("frozen"), (holding) => holding.frozen),
    ],
  });
}

const frozen = (line) => line.held.filter((each) => each.bucket === "free");
const free = (line) => minus(line.buckets.find((each) => each.bucket === "free")?.amount ?? "0", ...frozen(line).map((each) => each.amount));

const setAside = (line) => [
  line.buckets.filter((each) => each.bucket !== "free").map((each) =>
    h("div", {}, amount(each.amount), " ", said("bucket", each.bucket), each.reference && [" ", each.reference_name ? [said("for", each.what), " ", referenced(each.what, each)] : reference(each.what, each.reference, each.what === "escrow" ? null : said("for", each.what))])),
  frozen(line).map((each) => h("div", {}, amount(each.amount), " ", t("frozen"))),
  line.orders.map((order) => h("div", {}, mark("warn", t("under_order")), " ", reference("order", order))),
];

const incomeTable = ({ lines }) =>
  lines.length ? table({
    caption: t("desk.income"),
    saves: true,
    rows: lines,
    columns: [
      { head: t("pays_on"), cell: (line) => time(line.pay_at, { seconds: false }), by: (line) => line.pay_at },
      { head: t("asset"), cell: namedAsset, by: (line) => line.asset },
      { head: t("amount"), cell: (line) => amount(line.amount, line.money), by: (line) => line.amount, number: true },
      { head: t("state"), cell: (line) => [line.is_fixed ? mark("good", t("fixed")) : mark("wait", t("estimated")), h("span", { class: "why" }, sentence(line.next))] },
    ],
  }) : empty(t("desk.no_income"));
