// The first page: whether the network runs, everything that needs attention, and the desks.

import { address, at } from "../address.js";
import { get } from "../api.js";
import { h, renew } from "../dom.js";
import { account, block as blockLink, link } from "../links.js";
import { follow, keepFresh } from "../live.js";
import { block, figures, heading, section, sortedBy } from "../parts.js";
import { columns } from "../plots.js";
import { duration, number, said, t, time } from "../words.js";
import { alerts, readAlerts } from "./attention.js";
import { blockTable } from "./blocks.js";

const PLOTTED = 60;
const DESKS = 20;
const KEPT = 2000;
const RATE_MS = 10_000;

export default async function ({ signal }) {
  const readBlocks = async () => (await get("blocks", { limit: PLOTTED })).lines;
  const readActivity = () => get("validators/activity", { limit: 30 });
  let [status, latest, activity] = await Promise.all([get("status"), readBlocks(), readActivity()]);
  let quietSince = Date.now() - (at() ? 0 : Math.max(0, Date.parse(status.ledger_now_at) - Date.parse(latest[0].time)));
  const [numbers, plot, list] = [h("div", {}), h("div", {}), h("div", {})];
  const draw = () => {
    renew(numbers, pulse(latest, Date.now() - quietSince, status, activity));
    renew(plot, columns(t("overview.plot"), latest.slice(0, PLOTTED).reverse().map((line) => ({ value: line.transactions, name: number(line.height), label: `${line.height}: ${line.transactions}` }))));
    renew(list, blockTable(latest.slice(0, 8), null, { isExcerpt: true }));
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
    section(t("overview.attention"), readAlerts, alerts, { wide: true, live: signal }),
    section(t("overview.desks"), () => get("parties", { limit: 200 }), ({ lines }) =>
      h("div", { class: "choices" },
        sortedBy(lines, (party) => party.name).slice(0, DESKS).map((party) => account({ account: party.account, account_name: party.name })),
        lines.length > DESKS && link(address("members"), t("all"))), { wide: true, live: signal }),
  ]);
  return {
    title: t("menu.overview"),
    body: [heading("", t("menu.overview")), numbers, h("div", { class: "sections" }, stands, desks, block("", plot, { wide: true }), block(t("overview.blocks"), list, { wide: true }))],
  };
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
    [t("validators"), link(address("network"), number(lines.length)), said("engine", status.engine)],
  ]);
}
