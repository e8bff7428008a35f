// What somebody wants to know first: does it run, what stands out, and where is my desk.

import { address, at } from "../address.js";
import { get } from "../api.js";
import { h, renew } from "../dom.js";
import { account, asset, block as blockLink, link } from "../links.js";
import { follow, keepFresh } from "../live.js";
import { block, empty, figures, heading, mark, section } from "../parts.js";
import { columns } from "../plots.js";
import { duration, number, t, time } from "../words.js";
import { blockTable } from "./blocks.js";
import { waitingDrafts } from "./drafts.js";
import { refusedMessages } from "./instructions.js";

const PLOTTED = 60;
const KEPT = 2000;
const RATE_MS = 10_000;

export default async function ({ signal }) {
  const readBlocks = async () => (await get("blocks", { limit: PLOTTED })).lines;
  const readActivity = () => get("validators/activity", { limit: 30 });
  let [status, latest, activity] = await Promise.all([get("status"), readBlocks(), readActivity()]);
  let quietSince = Date.now() - (at() ? 0 : Math.max(0, Date.parse(status.now_at) - Date.parse(latest[0].time)));
  const [numbers, plot, list] = [h("div", {}), h("div", {}), h("div", {})];
  const draw = () => {
    renew(numbers, pulse(latest, Date.now() - quietSince, status, activity));
    renew(plot, columns(t("overview.plot"), latest.slice(0, PLOTTED).reverse().map((line) => ({ value: line.transactions, name: number(line.height), label: `${line.height}: ${line.transactions}` }))));
    renew(list, blockTable(latest.slice(0, 8), null, { sorts: false }));
  };
  draw();
  let isReading = false;
  follow(signal, async (line) => {
    const before = latest[0].height;
    if (line?.height === before + 1) latest = [line, ...latest].slice(0, KEPT);
    else if (!isReading && !(line?.height <= before)) {
      isReading = true;
      latest = await readBlocks().catch(() => latest);
      isReading = false;
    }
    if (latest[0].height !== before) quietSince = Date.now();
  });
  keepFresh(signal, async () => { activity = await readActivity(); });
  const timer = setInterval(() => (signal.aborted || at() ? clearInterval(timer) : draw()), 500);
  const [stands, desks] = await Promise.all([
    section(t("overview.stands_out"), readAlerts, alerts, { live: signal }),
    section(t("overview.desks"), () => get("parties", { limit: 30 }), ({ lines, next }) =>
      h("div", { class: "choices" },
        lines.sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true })).map((party) => account({ account: party.account, account_name: party.name })),
        next && link(address("members"), t("all")))),
  ]);
  return {
    title: t("menu.overview"),
    body: [heading("", t("menu.overview")), numbers, h("div", { class: "sections" }, block("", plot, { wide: true }), stands, desks, block(t("overview.blocks"), list, { wide: true }))],
  };
}

const readAlerts = () => Promise.all([get("exceptions"), get("views/money_supply"), get("views/breaks"), get("orders"), waitingDrafts(), refusedMessages()]);

/** What needs somebody: each as a line that leads there. */
function alerts([stuck, money, breaks, orders, drafts, messages]) {
  const failing = stuck.lines.filter(({ line }) => line.settlement === "failing").length;
  const counted = (kind, page, words, count, isMore) => count > 0 && [link(address(page), words), mark(kind, `${number(count)}${isMore ? "+" : ""}`)];
  const items = [
    counted("bad", "exceptions", t("overview.failing"), failing, stuck.next),
    counted("warn", "exceptions", t("overview.stuck"), stuck.lines.length - failing, stuck.next),
    counted("bad", "exceptions", t("messages"), messages.rows.length, messages.more),
    ...money.lines.filter((line) => line.is_quarantined).map((line) => [asset(line.asset), mark("bad", t("quarantine"))]),
    ...breaks.lines.map((line) => [asset(line.asset), mark("bad", t("overview.break"))]),
    counted("warn", "orders", t("overview.orders"), orders.lines.filter((order) => !order.ended_at).length, orders.next),
    counted("wait", "drafts", t("overview.drafts"), drafts.lines.length),
  ].filter(Boolean);
  return items.length ? h("ul", { class: "plain alerts" }, items.map((item) => h("li", {}, item))) : empty(mark("good", t("overview.nothing")));
}

/** `quiet`: milliseconds since the newest block. The rate is that of the last ten seconds, as far as they are known. */
function pulse(latest, quiet, status, { finality, lines }) {
  const [newest] = latest;
  const age = (line) => Date.parse(newest.time) - Date.parse(line.time) + quiet;
  const span = Math.max(1, Math.min(RATE_MS, age(latest.at(-1))));
  const count = latest.filter((line) => age(line) < span).reduce((sum, line) => sum + line.transactions, 0);
  const rate = (1000 * count) / span;
  return figures([
    [t("height"), blockLink(newest.height), time(newest.time)],
    [t("overview.rate"), number(rate.toFixed(rate && rate < 10 ? 1 : 0)), t("overview.rate.note", { count: number(count), time: duration(span) })],
    [t("finality"), finality ? duration(1000 * finality.median_s) : "–", finality && t("finality.note", { count: finality.count })],
    [t("validators"), link(address("network"), number(lines.length)), status.engine],
  ]);
}
