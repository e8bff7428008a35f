// Final blocks as they come. All parts of a page share one stream. It is read by fetch, since EventSource cannot send a
// token, and only while somebody looks: a browser has six connections to a server for all its tabs together.

import { at } from "./address.js";
import { markStale, stream } from "./api.js";

const blocks = new EventTarget();
let listeners = 0;
let running = null;

const pause = (milliseconds) => new Promise((done) => setTimeout(done, milliseconds));

async function read(signal) {
  while (!signal.aborted) {
    try {
      const reader = (await stream("live", signal)).pipeThrough(new TextDecoderStream()).getReader();
      document.body.dataset.live = "on";
      blocks.dispatchEvent(new CustomEvent("block")); // Some may have been missed.
      for (let unread = "", chunk; !(chunk = await reader.read()).done;) {
        const events = (unread + chunk.value).split("\n\n");
        unread = events.pop();
        for (const event of events) {
          if (event.startsWith("event: stale\n")) markStale(true);
          if (event.startsWith("event: current\n")) {
            markStale(false);
            blocks.dispatchEvent(new CustomEvent("block"));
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

/** Calls `refresh` after new blocks: at most every two seconds, and more rarely where the server takes long. */
export function keepFresh(signal, refresh) {
  let [isStale, isBusy] = [false, false];
  follow(signal, async () => {
    isStale = true;
    if (isBusy) return;
    isBusy = true;
    await pause(1000);
    while (isStale && !signal.aborted) {
      isStale = false;
      const started = performance.now();
      await refresh().catch(() => { isStale = true; });
      await pause(Math.max(2000, 10 * (performance.now() - started)));
    }
    isBusy = false;
  });
}
