// Keeps the open page up to date. Invariant: a part of a page is either refreshed, and the header reports when that fails, or it
// shows when it was read.

import { alertOf, button, element, quiet } from "./dom.js";
import { timeText, ZONE } from "./times.js";

/** An update that takes longer counts as failed until it ends. */
const OVERDUE_MS = 10_000;

/** The periodic updates of one page. */
export class Refresher {
  /** That of the open page. */
  static #current;
  #parts = new Set();

  /** Ends the updates of the previous page. */
  constructor() {
    Refresher.#current = this;
    this.#report();
  }

  /** Updates the open page at once, as after an action. */
  static now() {
    for (const part of Refresher.#current?.#parts ?? []) void part.run();
  }

  /**
   * Calls `update` now and then at an interval, one call at a time, while the page is open.
   *
   * @returns The first call, which rejects if it fails.
   */
  every(intervalMs, update) {
    const part = { updatedAt: 0, failure: undefined, run: () => run().catch(() => {}) };
    let [timer, isRunning, isWantedAgain] = [undefined, false, false];
    const fail = (error) => {
      part.failure = error;
      this.#report();
    };
    const run = async () => {
      isWantedAgain = isRunning;
      if (isRunning || !this.isOpen || !this.#parts.has(part)) return;
      isRunning = true;
      clearTimeout(timer);
      timer = setTimeout(() => fail(new Error("The update is overdue")), OVERDUE_MS);
      try {
        await update();
        Object.assign(part, { updatedAt: Date.now(), failure: undefined });
        this.#report();
      } catch (error) {
        // A part that the user has never been allowed to see is not outdated, and each retry would be in the audit log.
        if (error.code === "ACL_DENY" && part.updatedAt === 0) this.#parts.delete(part);
        fail(error);
        throw error;
      } finally {
        isRunning = false;
        clearTimeout(timer);
        timer = setTimeout(part.run, isWantedAgain ? 0 : intervalMs);
      }
    };
    this.#parts.add(part);
    const first = run();
    // The header reports the failure, whether or not the page waits for this call.
    first.catch(() => {});
    return first;
  }

  /** False once another page has been opened. */
  get isOpen() {
    return Refresher.#current === this;
  }

  #report() {
    if (!this.isOpen) return;
    const header = document.getElementById("freshness");
    const parts = [...this.#parts];
    const failed = parts.filter(({ failure }) => failure !== undefined);
    const times = (failed.length > 0 ? failed : parts).map(({ updatedAt }) => updatedAt)
      .filter((at) => at > 0);
    const time = times.length === 0 ? "" : `${timeText(Math.min(...times))} (${ZONE})`;
    header.className = failed.length > 0 ? "stale" : "";
    header.textContent = failed.length > 0
      ? `Not up to date${time && ` since ${time}`}: ${failed[0].failure.message}`
      : time && `Updated ${time}`;
  }
}

/** A function that redraws `holder` only when its argument differs, so that a refresh keeps the focus and typed filters. */
export function drawerOf(holder, draw) {
  let drawn;
  return (data) => {
    const json = JSON.stringify(data);
    if (json !== drawn) holder.replaceChildren(...[draw(data)].flat());
    drawn = json;
  };
}

/** The time of a read that is not repeated by itself, with a button that repeats it. */
export function readAt(again) {
  return element("p", { className: "quiet read-at" }, [
    `Read at ${timeText(Date.now())} `,
    button("Refresh", again, "link"),
  ]);
}

/** A part of a page that is too expensive to refresh. `load` returns its element. */
export function snapshotOf(load) {
  const holder = element("div");
  const read = async () => {
    holder.replaceChildren(quiet("Reading"));
    holder.replaceChildren(await load().catch(({ message }) => alertOf(message)), readAt(read));
  };
  void read();
  return holder;
}
