// The progress and the result of an action, as forms, buttons and the Tasks page all show them. Invariant: "Done" means that the
// work has finished and succeeded.

import { run } from "./api.js";
import { alertOf, button, element, quiet, shown } from "./dom.js";
import { Refresher } from "./refresh.js";
import { withLocalTimes } from "./times.js";

/** The state of a task as its sign, its words and their class. */
export function stateOf({ state, ok, completion, error }) {
  if (state === "running") return ["●", "running", "info-text running"];
  if (error?.outcome === "unknown") return ["▲", "outcome unknown", "problem"];
  if (error) return ["✖", "failed", "problem"];
  if (completion === "interrupted") return ["▲", "stopped before it finished", "problem"];
  if (!ok) return ["▲", "did not succeed", "problem"];
  if (completion === "started") return ["●", "started, and continues in the cluster", "info-text"];
  return ["✔", "done", "good-text"];
}

/** The elements that show a task. */
export function outcomeOf(task) {
  const { progress = "", summary = "", notes = [], result = null, error } = task;
  const [sign, words, className] = stateOf(task);
  const head = `${sign} ${words[0].toUpperCase()}${words.slice(1)}`;
  const parts = [element("p", { text: head, className: `state ${className}` })];
  if (error) parts.push(alertOf(withLocalTimes(error.message)));
  if (progress !== "") parts.push(quiet(progress));
  if (summary !== "" && summary !== "OK") {
    parts.push(element("pre", { text: withLocalTimes(summary) }));
  }
  if (notes.length > 0) {
    const items = notes.map((text) => element("li", { text: withLocalTimes(text) }));
    parts.push(element("ul", { className: "notes" }, items));
  }
  if (result === null) return parts;
  if (summary === "") return [...parts, shown(result)];
  if (typeof result !== "object") return parts;
  return [
    ...parts,
    element("details", {}, [element("summary", { text: "Result" }), shown(result)]),
  ];
}

export function outcomeHolder() {
  return element("div", { className: "outcome", attributes: { "aria-live": "polite" } });
}

/**
 * Runs an operation and shows it in `holder`. `args` may be a function that throws if the input is wrong.
 *
 * @returns The task if it succeeded, and `undefined` otherwise.
 */
export async function perform(operation, args, holder, { showsResult = true } = {}) {
  const show = (task) => holder.replaceChildren(...outcomeOf(task));
  show({ state: "running" });
  try {
    const task = await run(operation, typeof args === "function" ? args() : args, show);
    show(showsResult ? task : { ...task, result: null });
    return task.ok && task.completion !== "interrupted" ? task : undefined;
  } catch (error) {
    if (error.code === "CANCELLED") holder.replaceChildren();
    else show({ notes: error.notes, error });
  } finally {
    Refresher.now();
  }
}

/** Shows an outcome above every page, until it is dismissed or, once it has ended, until the next action. */
export function pin(title, holder) {
  const reports = document.getElementById("reports");
  for (const old of [...reports.children]) if (!old.querySelector(".running")) old.remove();
  const dismiss = button("✕", () => report.remove(), "close");
  dismiss.setAttribute("aria-label", "Dismiss");
  const head = element("header", {}, [element("b", { text: title }), dismiss]);
  const report = element("section", {}, [head, holder]);
  reports.append(report);
  report.scrollIntoView({ block: "nearest" });
}
