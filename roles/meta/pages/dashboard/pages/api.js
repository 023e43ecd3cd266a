// Operations of the cluster for the pages (docs/reference/admin-api.md): asks who is there when that is needed, asks people before
// something is destroyed, waits for long work, and repeats a request whose answer was lost without doing it twice.

import { alertOf, button, element, input, labelled, submitButton } from "./dom.js";

const API = "/api/v1";
const POLL_MS = 700;
/** A request that got no answer is sent so often again. */
const REPEATS_MAX = 3;

/** Why something was not done. */
export class Refusal extends Error {
  constructor({ code, message, outcome, question }, status) {
    super(
      outcome === "unknown" ? `${message} (the operation may still have taken effect)` : message,
    );
    this.code = code;
    this.question = question;
    this.status = status;
  }
}

let csrfToken = "";
let me;
let loggingIn;
const listeners = new Set();

/** Runs whenever another user is logged in. */
export function onUser(listener) {
  listeners.add(listener);
  listener(me);
}

function setUser(next) {
  me = next;
  csrfToken = next?.csrf_token ?? "";
  for (const listener of listeners) listener(me);
}

/** Asks the meta server; the header says that this page asks for passwords by itself. */
export async function fetchJson(path, { method = "GET", body, headers = {}, signal } = {}) {
  const response = await fetch(path, {
    method,
    signal,
    redirect: "manual",
    headers: {
      "x-csrf-token": csrfToken,
      ...(body === undefined ? {} : { "content-type": "application/json" }),
      ...headers,
    },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  });
  if (response.type === "opaqueredirect") {
    // Another meta server leads now: this one sends the page to its dashboard.
    location.reload();
    throw new Error("Another meta server is now the leader");
  }
  return { response, answer: await response.json() };
}

/** Asks the server which user is logged in, without showing the form. */
export async function lookWhoIsHere() {
  const { response, answer } = await fetchJson(`${API}/me`);
  setUser(response.ok ? answer : undefined);
  return response.ok;
}

/** Shows the form to log in, once for all who need it. Resolves when a user has logged in. */
export function logIn(reason = "") {
  loggingIn ??= askWho(reason).finally(() => loggingIn = undefined);
  return loggingIn;
}

export async function logOut() {
  await fetchJson(`${API}/logout`, { method: "POST", body: {} });
  setUser(undefined);
  location.reload();
}

function askWho(reason) {
  return new Promise((resolve, reject) => {
    const known = me?.user.startsWith("@") ? "" : me?.user ?? "";
    const user = input({ autocomplete: "username", autofocus: known === "" }, known);
    const password = input({
      type: "password",
      autocomplete: "current-password",
      autofocus: known !== "",
    });
    const problem = alertOf(reason);
    const send = async (event) => {
      event.preventDefault();
      const [name, secret] = [user.value.trim(), password.value];
      const body = name === "" ? { token: secret } : { user: name, password: secret };
      const { response, answer } = await fetchJson(`${API}/login`, { method: "POST", body });
      if (!response.ok) {
        problem.textContent = answer.error.message;
        return password.select();
      }
      dialog.close("in");
      await lookWhoIsHere();
      resolve();
    };
    const dialog = openDialog("Log in", [
      element("form", { on: { submit: send } }, [
        labelled("User", user, "Leave empty to log in with the server's admin token"),
        labelled("Password", password),
        problem,
        element("div", { className: "buttons" }, [submitButton("Log in")]),
      ]),
    ]);
    dialog.addEventListener("close", () => {
      if (dialog.returnValue !== "in") {
        reject(new Refusal({ message: "You are not logged in" }, 401));
      }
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

/** The answer to a request that may be lost on the way and is done once. */
async function ask(path, options) {
  for (let repeats = 0;; repeats++) {
    try {
      return await fetchJson(path, options);
    } catch (error) {
      if (!(error instanceof TypeError) || repeats >= REPEATS_MAX) {
        throw error instanceof TypeError ? new Error("The meta server is not responding") : error;
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }
}

/**
 * Runs an operation to its end.
 *
 * `progress` hears how far it is; `isLook`: it only looks, although the operation can also change something. Throws a
 * {@link Refusal}; also "Cancelled" if a person does not agree.
 */
export async function run(operation, args = {}, { progress = () => {}, isLook = false } = {}) {
  const headers = isLook ? {} : { "idempotency-key": newKey() };
  let { response, answer } = await ask(`${API}/${operation}`, {
    method: "POST",
    body: args,
    headers,
  });
  while (response.status === 202) {
    progress(answer.progress || "Running", answer.id);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    ({ response, answer } = await ask(`${API}/tasks/${answer.id}`, {}));
    if (response.ok && answer.state === "running") response = { status: 202 };
  }
  const { error } = answer;
  if (!error) return answer;
  if (error.code === "UNAUTHENTICATED") {
    await logIn(error.message);
    return await run(operation, args, { progress, isLook });
  }
  if (error.code === "CONFIRM") {
    if (!await agree(error.question)) throw new Refusal({ message: "Cancelled" }, 0);
    return await run(operation, { ...args, yes: true }, { progress });
  }
  throw new Refusal(error, response.status);
}

let described;

/** What there is and what each takes. */
export async function describe() {
  described ??= fetchJson(`${API}/openapi.json`).then(({ answer }) => answer);
  return await described;
}
