// Operations of the cluster for the pages (docs/reference/admin-api.md): asks for a login when that is needed, asks before
// something is destroyed, and follows background tasks. Invariant: a change that may have been applied is never sent again.

import { alertOf, button, element, input, labelled, submitButton } from "./dom.js";
import { setServerOffset } from "./times.js";

const API = "/api/v1";
const POLL_MS = 700;
/** A connection that stays silent for this long is given up. The server responds to a long operation within seconds. */
const RESPONSE_MS_MAX = 60_000;

/** Why something failed. */
class Refusal extends Error {
  constructor({ code, message, outcome, question }, notes = []) {
    super(
      outcome === "unknown" ? `${message} (the operation may still have taken effect)` : message,
    );
    Object.assign(this, { code, outcome, question, notes });
  }
}

let csrfToken = "";
let me;
let lastUser = "";
let loggingIn;
/** The user has closed the login form, so only an action opens it again. */
let hasDeclined = false;
const listeners = new Set();

/** Runs whenever another user is logged in. */
export function onUser(listener) {
  listeners.add(listener);
  listener(me);
}

function setUser(next) {
  const isSame = next?.csrf_token === me?.csrf_token;
  me = next;
  csrfToken = next?.csrf_token ?? "";
  if (next !== undefined) {
    lastUser = next.user;
    hasDeclined = false;
    setServerOffset(next.utc_offset_minutes);
  }
  if (!isSame) { for (const listener of listeners) listener(me); }
}

/** Sends one request. The CSRF header also tells the server that this page asks for passwords by itself. */
async function send(path, { method = "GET", body, headers = {} } = {}) {
  const silent = () => {
    throw new Refusal({ code: "SILENT", message: "The meta server is not responding" });
  };
  const response = await fetch(path, {
    method,
    signal: AbortSignal.timeout(RESPONSE_MS_MAX),
    redirect: "manual",
    headers: {
      "x-csrf-token": csrfToken,
      ...(body === undefined ? {} : { "content-type": "application/json" }),
      ...headers,
    },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  }).catch(silent);
  if (response.type === "opaqueredirect") {
    // A standby redirects a reload to the leader, but a reload would discard typed text and the outcome of an action.
    if (!document.querySelector("dialog[open], #reports :is(.running, .problem)")) {
      location.reload();
    }
    throw new Refusal({ message: "Another meta server is now the leader: reload the page" });
  }
  return { status: response.status, answer: await response.json().catch(silent) };
}

/** Sends a request, again after a login if the session was refused. Returns the response's JSON, or throws a {@link Refusal}. */
export async function request(path, options = {}) {
  for (;;) {
    const usedToken = csrfToken;
    const { status, answer } = await send(path, options);
    if (status < 400) return answer;
    // A response with a state is that of an operation that has run.
    if ((status === 401 || status === 403) && answer.state === undefined) {
      // Another tab may have logged out, or started a new session.
      await whoIsHere();
      if (me !== undefined && csrfToken !== usedToken) continue;
      if (me === undefined && (!hasDeclined || options.isAction)) {
        await logIn(lastUser && "Your session has ended");
        continue;
      }
      if (me === undefined) throw new Refusal({ message: "You are not logged in" });
    }
    const { error = `HTTP status ${status}`, notes } = answer;
    throw new Refusal(typeof error === "string" ? { message: error } : error, notes);
  }
}

/** Asks the server which user is logged in, without showing the form. `undefined`: nobody. */
export async function whoIsHere() {
  const { status, answer } = await send(`${API}/me`);
  if (status !== 200 && status !== 401) throw new Refusal(answer.error);
  setUser(status === 200 ? answer : undefined);
  return me;
}

/** Shows the form to log in, once for all who need it. Resolves when a user has logged in. */
export function logIn(reason = "") {
  loggingIn ??= askWho(reason).finally(() => loggingIn = undefined);
  return loggingIn;
}

export async function logOut() {
  await send(`${API}/logout`, { method: "POST", body: {} });
  setUser(undefined);
  location.reload();
}

function askWho(reason) {
  return new Promise((resolve, reject) => {
    const known = lastUser.startsWith("@") ? "" : lastUser;
    const user = input({ autocomplete: "username", autofocus: known === "" }, known);
    const password = input({
      type: "password",
      autocomplete: "current-password",
      autofocus: known !== "",
    });
    const problem = alertOf(reason);
    const submit = async (event) => {
      event.preventDefault();
      const [name, secret] = [user.value.trim(), password.value];
      const body = name === "" ? { token: secret } : { user: name, password: secret };
      try {
        const { status, answer } = await send(`${API}/login`, { method: "POST", body });
        if (status !== 200) throw new Refusal(answer.error);
        await whoIsHere();
        dialog.close("in");
        resolve();
      } catch (error) {
        problem.textContent = error.message;
        password.select();
      }
    };
    const dialog = openDialog("Log in", [
      element("form", { on: { submit } }, [
        labelled("User", user, "Leave empty to log in with the server's admin token"),
        labelled("Password", password),
        problem,
        element("div", { className: "buttons" }, [submitButton("Log in")]),
      ]),
    ]);
    dialog.addEventListener("close", () => {
      hasDeclined = dialog.returnValue !== "in";
      if (hasDeclined) reject(new Refusal({ message: "You are not logged in" }));
    });
  });
}

/** A dialog that keeps the keyboard inside and goes with Escape. */
export function openDialog(title, children, className = "") {
  const heading = element("h2", { text: title });
  const dialog = element("dialog", { className, attributes: { "aria-label": title } }, [
    element("header", {}, [heading, button("✕", () => dialog.close(), "close")]),
    ...children,
  ]);
  dialog.querySelector(".close").setAttribute("aria-label", "Close");
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** Asks a person. Resolves with whether he agrees; what destroys something is never the answer to Enter. */
export function agree(question, verb = "Confirm") {
  return new Promise((resolve) => {
    const dialog = openDialog("Are you sure?", [
      element("p", { text: question, className: "question" }),
      element("div", { className: "buttons" }, [
        button("Cancel", () => dialog.close()),
        button(verb, () => dialog.close("yes"), "danger"),
      ]),
    ], "small");
    dialog.querySelector(".buttons button").focus();
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"));
  });
}

function newKey() {
  const numbers = crypto.getRandomValues(new Uint8Array(16));
  return [...numbers].map((one) => one.toString(16).padStart(2, "0")).join("");
}

/** Polls a task until it ends, and passes it to `progress` while it runs. Throws if it is lost, but not if it has failed. */
export async function follow(task, progress = () => {}, isWanted = () => true) {
  while (task.state === "running" && isWanted()) {
    progress(task);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    task = await request(`${API}/tasks/${task.id}`).catch((error) => {
      // The meta server may only be out of reach for a moment.
      if (error.code === "SILENT") return { ...task, progress: error.message };
      throw new Refusal({ message: error.message, outcome: "unknown" }, task.notes);
    });
  }
  return task;
}

async function finish(started, progress) {
  const task = await follow(started, progress);
  if (task.error) throw new Refusal(task.error, task.notes);
  return task;
}

/** The result of an operation that changes nothing with these arguments. */
export async function read(operation, args = {}) {
  return (await finish(await request(`${API}/${operation}`, { method: "POST", body: args })))
    .result;
}

/** Runs an action to its end and returns its task. Throws a {@link Refusal}, with the code CANCELLED if the user declines. */
export async function run(operation, args, progress) {
  // With a key, the server keeps the task, and ignores a request that the browser or a proxy repeats.
  const headers = { "idempotency-key": newKey() };
  try {
    const options = { method: "POST", body: args, headers, isAction: true };
    return await finish(await request(`${API}/${operation}`, options), progress);
  } catch (error) {
    if (error.code === "SILENT") throw new Refusal({ message: error.message, outcome: "unknown" });
    if (error.code !== "CONFIRM") throw error;
    if (await agree(error.question)) return await run(operation, { ...args, yes: true }, progress);
    throw new Refusal({ code: "CANCELLED", message: "Cancelled" });
  }
}

let described;

/** What there is and what each takes. */
export async function describe() {
  return described ??= await request(`${API}/openapi.json`);
}
