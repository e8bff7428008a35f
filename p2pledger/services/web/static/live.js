// Final blocks as they come. All parts of a page share one stream. It is read by fetch, since EventSource cannot send a
// token, and only while somebody looks: a browser has six connections to a server for all its tabs together.

import { at } from "./address.js";
import { markStale, stream } from "./api.js";

const blocks = new EventTarget();
let listeners = 0;
let running = null;
/** The refreshes whose last attempt has failed. While there is one, the frame does not say "Live". */
const failing = new Set();

const pause = (milliseconds) => new Promise((done) => setTimeout(done, milliseconds));

/** Makes all live parts read again: something may have changed that no block has reported. */
export const announceChange = () => blocks.dispatchEvent(new CustomEvent("block"));

async function read(signal) {
  while (!signal.aborted) {
    try {
      const reader = (await stream("live", signal)).pipeThrough(new TextDecoderStream()).getReader();
      document.body.dataset.live = "on";
      announceChange(); // Blocks may have been missed.
      for (let unread = "", chunk; !(chunk = await reader.read()).done;) {
        const events = (unread + chunk.value).split("\n\n");
        unread = events.pop();
        for (const event of events) {
          if (event.startsWith("event: stale\n")) markStale(true);
          if (event.startsWith("event: current\n")) {
            markStale(false);
            announceChange();
          }
        }
        for (const event of events.filter((each) => each.startsWith("event: block\n"))) {
          blocks.dispatchEvent(new CustomEvent("block", { detail: JSON.parse(event.slice(event.indexOf("\ndata: ") + 7)) }));
        }
      }
    } catch {
      // The frame says that the page is not live, and it is tried again.
    }
    if (!signal.aborted) document.body.dataset.live = "lost";
    await pause(2000);
  }
}

function adjust() {
  const isWanted = listeners > 0 && !document.hidden;
  if (isWanted === Boolean(running)) return;
  running?.abort();
  delete document.body.dataset.live;
  running = isWanted ? new AbortController() : null;
  if (running) read(running.signal);
}

document.addEventListener("visibilitychange", adjust);

/** Tells of each final block, and null where some may have been missed, until `signal` ends it; never of the past. */
export function follow(signal, tell) {
  if (signal.aborted || at()) return;
  blocks.addEventListener("block", (event) => tell(event.detail), { signal });
  signal.addEventListener("abort", () => { listeners--; adjust(); });
  listeners++;
  adjust();
}

function markFailing(refresh, isFailing) {
  failing[isFailing ? "add" : "delete"](refresh);
  document.body.toggleAttribute("data-behind", failing.size > 0);
}

/**
 * Calls `refresh` after new blocks: at most every two seconds, and more rarely where the server takes long.
 *
 * pollMs  also calls it at this interval, for what changes without a block, such as drafts and latencies
 */
export function keepFresh(signal, refresh, { pollMs = 0 } = {}) {
  if (signal.aborted || at()) return;
  let [isStale, isBusy] = [false, false];
  const update = async () => {
    isStale = true;
    if (isBusy) return;
    isBusy = true;
    await pause(1000);
    while (isStale && !signal.aborted) {
      isStale = false;
      const started = performance.now();
      const hasFailed = await refresh().then(() => false, () => true);
      isStale ||= hasFailed;
      markFailing(refresh, hasFailed && !signal.aborted);
      await pause(Math.max(2000, 10 * (performance.now() - started)));
    }
    isBusy = false;
  };
  follow(signal, update);
  const timer = pollMs && setInterval(() => document.hidden || update(), pollMs);
  signal.addEventListener("abort", () => {
    clearInterval(timer);
    markFailing(refresh, false);
  });
}
