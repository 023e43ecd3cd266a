// The HTTP responses of /api/v1, on meta servers and proxies. Invariant: every error states its outcome, and a change that
// may have been applied is never reported as not done. docs/reference/admin-api.md, "Responses".

import { adviceOf, Err, errorName, messageOf, StoreError } from "../../src/base/errors.ts";
import { suggestion } from "../../src/config/suggest.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { Json } from "../rows/json_values.ts";
import type { Answer } from "../server/http/route.ts";
import { API_PATH } from "../server/http/routes.ts";
import { SyntaxProblem, UsageProblem } from "../shell/words.ts";
import { forPrograms, type Operation, type Outcome } from "./operations.ts";

/** Why an operation failed. */
export interface TaskError {
  /** Name of an error of docs/reference/errors.md, USAGE, or FAILED. */
  readonly code: string;
  /** Whether it may have been applied nevertheless. */
  readonly outcome: "not done" | "unknown";
  readonly message: string;
}

/** The body of a response. */
export interface TaskView {
  /** `null` if the operation has finished and is not retained. */
  readonly id: string | null;
  readonly operation: string;
  readonly user: string;
  readonly state: "running" | "done" | "failed";
  /** Unix milliseconds; 0 = not yet. */
  readonly started_at: number;
  readonly ended_at: number;
  readonly progress: string;
  readonly notes: readonly string[];
  /** False for a negative result, such as a row that does not exist. */
  readonly ok: boolean | null;
  readonly completion: Outcome["completion"] | null;
  readonly summary: string;
  readonly result: Json;
  readonly error: TaskError | null;
}

/** The fields of a response that describe how the operation ended; neither is given while it runs. */
export function endingOf(
  outcome: Outcome | undefined,
  error: TaskError | undefined,
): Pick<TaskView, "state" | "ok" | "completion" | "summary" | "result" | "error"> {
  return {
    state: error !== undefined ? "failed" : outcome !== undefined ? "done" : "running",
    ok: outcome?.isOk ?? null,
    completion: outcome?.completion ?? null,
    summary: outcome?.summary ?? "",
    result: outcome?.result ?? null,
    error: error ?? null,
  };
}

/** Rejects a request before anything was done. */
export class Refused extends Error {
  readonly answer: Answer;

  constructor(status: number, code: string, message: string, more = {}) {
    super(message);
    this.answer = { status, json: { error: { code, outcome: "not done", message, ...more } } };
  }
}

/** The response of a request, or of the {@link Refused} that ended it. */
export function orRefusal(response: Promise<Answer>): Promise<Answer> {
  return response.catch((error: unknown) => {
    if (error instanceof Refused) return error.answer;
    throw error;
  });
}

export function notAllowed(allow: string): Answer {
  const { answer } = new Refused(405, "USAGE", `Expected the method ${allow}`);
  return { ...answer, headers: { allow } };
}

/** The refusal for a method that the operation does not take, if it is one. */
export function wrongMethod({ command }: Operation, method: string): Answer | undefined {
  const allowed = command.changes === true ? ["POST"] : ["GET", "POST"];
  return allowed.includes(method) ? undefined : notAllowed(allowed.join(", "));
}

export function unknownOperation(name: string, known: Iterable<string>): Refused {
  const hint = suggestion(name, known) || `; ${API_PATH}/openapi.json lists all operations`;
  return new Refused(404, "USAGE", `There is no operation "${name}"${hint}`);
}

export function unconfirmed(question: string): Refused {
  return new Refused(428, "CONFIRM", `${question} Add "yes": true`, { question });
}

/** Converts an error response of the HTTP server, such as a failed login, to the form of this API. */
export function inApiForm(answer: Answer): Answer {
  const { status = 200, json } = answer;
  if (status < 400) return answer;
  const code = status === 401 ? "UNAUTHENTICATED" : status === 403 ? "ACL_DENY" : "BUSY";
  const { error } = json as { readonly error: string };
  return { ...answer, json: { error: { code, outcome: "not done", message: error } } };
}

/** Describes what an operation threw. */
export function explain(error: unknown, operation: Operation, logger: Logger): TaskError {
  const { name, changes, isLong, group } = operation.command;
  const message = messageOf(error);
  if (error instanceof UsageProblem || error instanceof SyntaxProblem) {
    return { code: "USAGE", outcome: "not done", message: forPrograms(message, operation) };
  }
  if (error instanceof StoreError) {
    const outcome = changes === true ? error.outcome : "not done";
    return { code: errorName(error.code), outcome, message: error.detail };
  }
  // A command reports an expected failure with a plain Error. Anything else is a bug.
  if (error instanceof Error && error.constructor === Error) {
    const writesInSteps = changes === true && isLong === true && ["data", "bulk"].includes(group);
    return { code: "FAILED", outcome: writesInSteps ? "unknown" : "not done", message };
  }
  logger.error("API operation failed", { operation: name, error });
  const outcome = changes === true ? "unknown" : "not done";
  return { code: "INTERNAL", outcome, message: "See the server's log" };
}

/** The HTTP status of each code, for clients that look at nothing else. */
const STATUS_OF: Readonly<Record<string, number>> = {
  USAGE: 400,
  INVALID_ARGUMENT: 400,
  INVALID_DATA: 400,
  UNAUTHENTICATED: 401,
  ACL_DENY: 403,
  APP_NOT_EXIST: 404,
  OBJECT_NOT_FOUND: 404,
  APP_EXIST: 409,
  CONFLICT: 409,
  INVALID_STATE: 409,
  OPERATION_DISABLED: 409,
  STATE_FREEZED: 409,
  WRONG_CLUSTER: 409,
  FAILED: 409,
  CHANGED: 412,
  FRAME_TOO_LARGE: 413,
};

export function errorAnswer(error: TaskError, view?: TaskView): Answer {
  const code = (Err as Readonly<Record<string, number>>)[error.code];
  const isTemporary = code !== undefined && adviceOf(code) !== "never";
  const status = STATUS_OF[error.code] ??
    (error.outcome === "unknown" ? 504 : isTemporary ? 503 : 500);
  return { status, json: view ?? { error } };
}
