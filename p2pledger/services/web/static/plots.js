// Small plots. Each stands beside a table or a sentence that says the same, so it is hidden from screen readers but for
// its title.

import { h, svg } from "./dom.js";
import { language, number } from "./words.js";

const WIDTH = 600;
const HEIGHT = 120;

/** Parts of a whole, each as a bar: `[{name, share, note}]`, with shares from 0 to 1. */
export const shares = (title, items) =>
  h("ul", { class: "shares", "aria-label": title },
    items.map(({ name, share, note }) =>
      h("li", {},
        h("span", { class: "name" }, name),
        svg("svg", { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
          svg("rect", { class: "track", width: 100, height: 1 }),
          svg("rect", { class: "bar", width: Math.max(share * 100, share ? 0.4 : 0), height: 1 })),
        h("span", { class: "note" }, note))));

/** The next round number, away from zero. */
function rounded(value) {
  const power = 10 ** Math.floor(Math.log10(Math.abs(value) || 1));
  return Math.sign(value) * power * [1, 1.2, 1.5, 2, 3, 4, 5, 6, 8, 10].find((each) => each * power >= Math.abs(value));
}

/** Values over time, oldest first, as bars from a line of zero: `[{value, name, label}]`. Names stand at the axis; pointed at, a bar says its label. */
export function columns(title, items) {
  const values = items.map((item) => item.value);
  const [most, least] = [rounded(Math.max(...values, 0)), rounded(Math.min(...values, 0))];
  const scale = HEIGHT / (most - least || 1);
  const zero = least ? most * scale : HEIGHT;
  const step = WIDTH / Math.max(items.length, 1);
  const width = Math.min(step * 0.72, WIDTH / 16);
  const compact = new Intl.NumberFormat(language(), { notation: "compact" });
  const isFew = items.length <= 8;
  return h("figure", { class: "plot" },
    h("figcaption", {}, title),
    h("div", { class: "values", "aria-hidden": "true" }, [most, least].map((value) => h("span", {}, compact.format(value)))),
    svg("svg", { class: "columns", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      [0, HEIGHT / 2, HEIGHT].map((y) => svg("line", { class: "grid", x1: 0, x2: WIDTH, y1: y, y2: y })),
      items.map(({ label, value }, place) => {
        const height = Math.max(Math.abs(value) * scale, value ? 1.5 : 0);
        return svg("rect", { class: value < 0 ? "out" : "in", x: (place + 0.5) * step - width / 2, width, y: value < 0 ? zero : zero - height, height }, svg("title", {}, label));
      }),
      svg("line", { x1: 0, x2: WIDTH, y1: zero, y2: zero })),
    h("div", { class: isFew ? "names each" : "names", "aria-hidden": "true" }, (isFew ? items : [items[0], items.at(-1)]).map((item) => h("span", {}, item.name))));
}

/** The lowest and the highest of some decimal texts. */
const extremes = (texts) => [texts.reduce((one, other) => (Number(other) < Number(one) ? other : one)), texts.reduce((one, other) => (Number(other) > Number(one) ? other : one))];
const axis = (...values) => h("div", { class: "values", "aria-hidden": "true" }, values.map((value) => h("span", {}, value)));
const names = (...values) => h("div", { class: "names", "aria-hidden": "true" }, values.map((value) => h("span", {}, value)));
const canvas = (kind, ...shapes) => svg("svg", { class: `columns ${kind}`, viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
  [0, HEIGHT / 2, HEIGHT].map((y) => svg("line", { class: "grid", x1: 0, x2: WIDTH, y1: y, y2: y })), shapes);
const compactly = (value) => new Intl.NumberFormat(language(), { notation: "compact" }).format(value);

/** Candles above their volumes, oldest first: `[{open, high, low, close, volume, name, label}]`. A rising one is hollow. */
export function candles(title, bars) {
  const [low, high] = extremes(bars.flatMap((bar) => [bar.low, bar.high]));
  const y = (price) => (high === low ? HEIGHT / 2 : (HEIGHT * (high - price)) / (high - low));
  const most = rounded(Math.max(...bars.map((bar) => Number(bar.volume))));
  const step = WIDTH / bars.length;
  const width = Math.min(step * 0.66, WIDTH / 60);
  const each = (draw) => bars.map((bar, place) => svg("g", { class: Number(bar.close) < Number(bar.open) ? "down" : "up" }, svg("title", {}, bar.label), draw(bar, (place + 0.5) * step)));
  return h("figure", { class: "plot" },
    h("figcaption", {}, title),
    high === low ? axis("", number(high), "") : axis(number(high), number(low)),
    canvas("candles", each((bar, x) => {
      const [top, bottom] = [y(bar.open), y(bar.close)].sort((one, other) => one - other);
      return [svg("line", { x1: x, x2: x, y1: y(bar.high), y2: y(bar.low) }), svg("rect", { x: x - width / 2, width, y: top, height: Math.max(bottom - top, 0.3) })];
    })),
    axis(compactly(most), 0),
    canvas("volumes", each((bar, x) => svg("rect", { x: x - width / 2, width, y: HEIGHT * (1 - bar.volume / most), height: (HEIGHT * bar.volume) / most }))),
    names(bars[0].name, bars.length > 1 && bars.at(-1).name));
}

/** The cumulative quantity of each side by price. Levels are `{price, quantity}`, the best first. */
export function depth(title, bids, asks) {
  const [low, high] = extremes([...bids, ...asks].map((level) => level.price));
  const x = (price) => (high === low ? WIDTH / 2 : WIDTH * (0.04 + (0.92 * (price - low)) / (high - low)));
  const total = (levels) => levels.reduce((sum, level) => sum + Number(level.quantity), 0);
  const most = rounded(Math.max(total(bids), total(asks)));
  const steps = (levels, kind, edge) => {
    let sum = 0;
    const corners = levels.map((level) => `H${x(level.price)}V${HEIGHT * (1 - (sum += Number(level.quantity)) / most)}`);
    return levels.length > 0 && svg("path", { class: kind, d: `M${x(levels[0].price)} ${HEIGHT}${corners.join("")}H${edge}V${HEIGHT}` });
  };
  return h("figure", { class: "plot" },
    h("figcaption", {}, title),
    axis(compactly(most), 0),
    canvas("depth", steps(bids, "up", 0), steps(asks, "down", WIDTH)),
    high === low ? names("", number(low), "") : names(number(low), number(high)));
}

/** One node, and a line to it from each of the others: `[{name, label}]`. A line without a label is dashed. */
export function links(title, own, others) {
  const height = Math.max(others.length, 1) * 56;
  const node = (kind, x, y, name) => svg("g", { class: kind },
    svg("rect", { x: x - 52, y: y - 17, width: 104, height: 34, rx: 8 }),
    svg("text", { x, y: y + 4.5 }, name.length > 11 ? `${name.slice(0, 10)}…` : name));
  return svg("svg", { class: "links", viewBox: `0 0 400 ${height}`, role: "img", "aria-label": title },
    others.map(({ name, label }, place) => {
      const y = 28 + 56 * place;
      return [
        svg("path", { class: label ? null : "silent", d: `M105 ${y}H185C250 ${y} 230 ${height / 2} 295 ${height / 2}` }),
        svg("text", { x: 150, y: y - 7 }, label ?? "?"),
        node("other", 53, y, name),
      ];
    }),
    node("own", 347, height / 2, own));
}
