// The description of the API in the form of OpenAPI 3.1, made from the declarations of the commands: programs make
// clients of it, and people read it in their tools. docs/reference/admin-api.md, "OpenAPI".

import type { Flag, Positional, Shape } from "../shell/declare.ts";
import { SORT_KEY_ARGUMENTS } from "../shell/sort_key_arguments.ts";
import {
  DATA_OPERATIONS,
  forPrograms,
  type Operation,
  OPERATIONS,
  type Parameter,
} from "./operations.ts";

type Schema = Readonly<Record<string, unknown>>;

/** A reference to one of {@link COMPONENTS}. */
function ref(path: string): Schema {
  return { $ref: `#/components/${path}` };
}

/** A body of JSON. */
function json(schema: Schema): Schema {
  return { content: { "application/json": { schema } } };
}

const TEXT: Schema = { type: "string" };
const BYTES: Schema = ref("schemas/Bytes");
const SORT_KEY: Schema = ref("schemas/SortKey");

/** Titles of the groups of commands. */
const TAGS: Readonly<Record<string, string>> = {
  cluster: "Cluster and servers",
  tables: "Tables",
  regions: "Cross-region replication",
  users: "Users and permissions",
  stats: "Statistics and diagnostics",
  data: "Rows",
  bulk: "Bulk operations",
};

/** At the prompt it may also be an address. */
const KNOWN_CLUSTER = "Name of another cluster, as registered with add_cluster";

function schemaOf({ declared, isArgument, isRequired }: Parameter): Schema {
  const { type, choices, content } = declared;
  const brief = type === "cluster" ? KNOWN_CLUSTER : content?.brief ?? declared.brief;
  const usual = isRequired ? undefined : (declared as Flag).default;
  const description = usual === undefined ? brief : `${brief} (default: ${usual})`;
  const isYesNo = choices?.join() === "true,false";
  const { objects } = declared as Positional;
  const one: Schema = objects !== undefined
    ? { anyOf: [resultOf(objects), TEXT] }
    : type === "bytes" && SORT_KEY_ARGUMENTS.has(declared.name)
    ? SORT_KEY
    : type === "bool" || isYesNo
    ? { type: "boolean", ...usual === "true" && { default: true } }
    : type === "int"
    ? { type: "integer" }
    : type === "bytes"
    ? BYTES
    : choices === undefined
    ? TEXT
    : { ...TEXT, enum: choices };
  const isRest = (declared as Positional).rest === true;
  return {
    description,
    ...(isRest ? { type: "array", items: one } : one),
    // For forms: what is to be asked first, and which names there are to choose from.
    ...(isArgument ? { "x-argument": true } : {}),
    ...(["table", "node", "cluster"].includes(type) ? { "x-names": type } : {}),
  };
}

const VALUES: Readonly<Record<string, Schema>> = {
  text: TEXT,
  int: { type: "integer" },
  number: { type: "number" },
  bool: { type: "boolean" },
  bytes: BYTES,
  any: {},
};

/** What an operation results in. */
function resultOf(shape: Shape): Schema {
  if (typeof shape === "string") {
    const value = VALUES[shape.replace("?", "")]!;
    return shape.endsWith("?") ? { anyOf: [value, { type: "null" }] } : value;
  }
  if (isList(shape)) return { type: "array", items: resultOf(shape[0]) };
  const properties = Object.entries(shape).map(([name, value]) => {
    return [name, name === "sort_key" ? SORT_KEY : resultOf(value)];
  });
  return { type: "object", properties: Object.fromEntries(properties) };
}

function isList(shape: Exclude<Shape, string>): shape is readonly [Shape] {
  return Array.isArray(shape);
}

/** The answers of an operation: a task with its result. */
function responsesOf({ command: { result } }: Operation): Schema {
  if (result === undefined) return RESPONSES;
  const own = { properties: { result: { anyOf: [resultOf(result), { type: "null" }] } } };
  const done = answerOf("The operation has finished", { allOf: [ref("schemas/Task"), own] });
  return { ...RESPONSES, "200": done };
}

function bodyOf({ parameters }: Operation): Schema {
  const required = parameters.filter(({ isRequired }) => isRequired).map(({ name }) => name);
  return {
    type: "object",
    additionalProperties: false,
    properties: Object.fromEntries(parameters.map((one) => [one.name, schemaOf(one)])),
    ...(required.length === 0 ? {} : { required }),
  };
}

/** Errors have their own status, and the same form. */
const REFUSED: Schema = {
  "4XX": ref("responses/Refused"),
  "5XX": ref("responses/Refused"),
};
const RESPONSES: Schema = {
  "200": ref("responses/Done"),
  "202": ref("responses/Running"),
  ...REFUSED,
};

function postOf(operation: Operation, hasTasks: boolean): Schema {
  const { command } = operation;
  const { name, brief, details = [], examples = [], flags = [], group, confirm } = command;
  const left = flags.filter(({ name }) =>
    !operation.parameters.some(({ declared }) => declared.name === name)
  );
  const lines = [
    ...details.map((line) => forPrograms(line, operation)),
    ...(left.length === 0 ? [] : [
      "Available only in the shell: " +
      `${left.map(({ name, brief }) => `--${name} (${brief})`).join(", ")}.`,
    ]),
    ...(confirm === undefined
      ? []
      : ['If the operation is destructive, it is rejected with 428 unless "yes" is true.']),
    ...(examples.length === 0
      ? []
      : ["", "In the shell:", "", ...examples.map((one) => `    ${one}`)]),
  ];
  return {
    operationId: name,
    summary: forPrograms(brief, operation),
    ...(lines.length === 0 ? {} : { description: lines.join("\n") }),
    tags: [TAGS[group] ?? group],
    parameters: !hasTasks ? [] : [
      ref("parameters/Prefer"),
      ...(command.changes === true
        ? ["IdempotencyKey", "IfMatch"].map((name) => (ref(`parameters/${name}`)))
        : []),
    ],
    requestBody: json(bodyOf(operation)),
    responses: responsesOf(operation),
  };
}

/** What changes nothing can be asked for by its address alone. */
function getOf(operation: Operation): Schema {
  const { command: { name, brief, group }, parameters } = operation;
  return {
    operationId: `${name}_by_address`,
    summary: forPrograms(brief, operation),
    tags: [TAGS[group] ?? group],
    parameters: parameters.map((one) => ({
      name: one.name,
      in: "query",
      ...(one.isRequired ? { required: true } : {}),
      schema: schemaOf(one),
    })),
    responses: responsesOf(operation),
  };
}

function answerOf(description: string, schema: Schema): Schema {
  return { description, ...json(schema) };
}

const ERROR: Schema = {
  type: "object",
  required: ["code", "outcome", "message"],
  properties: {
    code: {
      ...TEXT,
      description: "An error name from docs/reference/errors.md, or USAGE, CONFIRM, FAILED or " +
        "INTERNAL",
    },
    outcome: { ...TEXT, enum: ["not done", "unknown"] },
    message: TEXT,
    question: { ...TEXT, description: "With CONFIRM, the question to show to the user" },
  },
};

const TASK: Schema = {
  type: "object",
  required: ["id", "operation", "state", "ok", "result", "notes", "error"],
  properties: {
    id: {
      type: ["string", "null"],
      description: "null if the operation has finished and no task was retained",
    },
    operation: TEXT,
    user: TEXT,
    state: { ...TEXT, enum: ["running", "done", "failed"] },
    started_at: { type: "integer", description: "Unix milliseconds" },
    ended_at: { type: "integer", description: "Unix milliseconds; 0 while the task is running" },
    progress: { ...TEXT, description: "Progress, as text" },
    notes: {
      type: "array",
      items: TEXT,
      description: "Warnings and other messages that are not part of the result",
    },
    ok: {
      type: ["boolean", "null"],
      description: "false if the operation ran but its result is negative, such as a row that " +
        "does not exist",
    },
    completion: {
      enum: ["finished", "started", "interrupted", null],
      description: "started if the work continues in the cluster, and interrupted if the task " +
        "was cancelled; null unless the state is done",
    },
    summary: { ...TEXT, description: "The result of a change, or a negative result, as text" },
    result: { description: "The value that the shell prints with --json" },
    error: { anyOf: [ref("schemas/Error"), { type: "null" }] },
  },
};

const COMPONENTS: Schema = {
  schemas: {
    Task: TASK,
    Error: ERROR,
    Refusal: {
      type: "object",
      required: ["error"],
      properties: { error: ref("schemas/Error") },
    },
    SortKey: {
      description: "Bytes, or with the argument ordered, an ordered key or a tuple",
      anyOf: [BYTES, { type: ["array", "number", "boolean", "object"] }],
    },
    Bytes: {
      description: "UTF-8 text, or binary data in base64",
      oneOf: [TEXT, {
        type: "object",
        required: ["base64"],
        properties: { base64: { ...TEXT, contentEncoding: "base64" } },
      }],
    },
  },
  responses: {
    Done: answerOf("The operation has finished", ref("schemas/Task")),
    Running: {
      ...answerOf(
        "The operation is still running; poll the URL in Location for its progress",
        ref("schemas/Task"),
      ),
      headers: { Location: { schema: TEXT } },
    },
    Refused: answerOf("The operation was rejected or failed", ref("schemas/Refusal")),
  },
  parameters: {
    Prefer: {
      name: "Prefer",
      in: "header",
      description: "wait=SECONDS: how long to wait for completion, 0 to 300 (default: 2)",
      schema: TEXT,
    },
    IdempotencyKey: {
      name: "Idempotency-Key",
      in: "header",
      description: "Any text that you choose; requests with the same key are executed only once",
      schema: TEXT,
    },
    IfMatch: {
      name: "If-Match",
      in: "header",
      description: "A table's ETag, as returned by app; the request is rejected with 412 if the " +
        "table has changed since",
      schema: TEXT,
    },
  },
  securitySchemes: {
    password: { type: "http", scheme: "basic" },
    token: { type: "http", scheme: "bearer" },
  },
};

/** An answer that is no task. */
function plainAnswer(description: string, properties: Schema): Schema {
  return { "200": answerOf(description, { type: "object", properties }), ...REFUSED };
}

const OTHER_PATHS: Schema = {
  "/me": {
    get: {
      operationId: "who_am_i",
      summary: "Identify the caller",
      tags: ["Session"],
      responses: plainAnswer("The user", {
        user: TEXT,
        admin: { type: "boolean" },
        roles: { type: "array", items: TEXT },
        csrf_token: TEXT,
        readable_tables: { type: "array", items: TEXT },
        utc_offset_minutes: { type: "integer", description: "Of the meta leader's time zone" },
      }),
    },
  },
  "/login": {
    post: {
      operationId: "log_in",
      summary: "Start a browser session",
      tags: ["Session"],
      requestBody: json({
        type: "object",
        properties: { user: TEXT, password: TEXT, token: TEXT },
      }),
      responses: plainAnswer("The session; the response sets its cookie", {
        user: TEXT,
        csrf_token: TEXT,
      }),
    },
  },
  "/logout": {
    post: {
      operationId: "log_out",
      summary: "End a browser session",
      tags: ["Session"],
      responses: plainAnswer("The session has ended", {}),
    },
  },
  "/tasks": {
    get: {
      operationId: "list_tasks",
      summary: "List tasks, newest first, without their results",
      tags: ["Tasks"],
      responses: plainAnswer("The caller's tasks; administrators see all tasks", {
        tasks: { type: "array", items: ref("schemas/Task") },
      }),
    },
  },
  "/tasks/{id}": {
    parameters: [{ name: "id", in: "path", required: true, schema: TEXT }],
    get: {
      operationId: "get_task",
      summary: "Get a task's progress or result",
      tags: ["Tasks"],
      responses: RESPONSES,
    },
    delete: {
      operationId: "stop_task",
      summary: "Cancel a task, as Ctrl-C does in the shell",
      tags: ["Tasks"],
      responses: RESPONSES,
    },
  },
};

/** The API of a meta server. */
export function describeApi(version: string): Schema {
  return describe(version, OPERATIONS, true);
}

/** The API of a proxy. */
export function describeDataApi(version: string): Schema {
  return describe(version, DATA_OPERATIONS, false);
}

function describe(version: string, served: typeof OPERATIONS, hasTasks: boolean): Schema {
  const operations = [...served.values()].map((operation) => [
    `/${operation.command.name}`,
    {
      ...(operation.command.changes === true ? {} : { get: getOf(operation) }),
      post: postOf(operation, hasTasks),
    },
  ]);
  return {
    openapi: "3.1.0",
    info: { title: "pegasus", version, license: { name: "Apache-2.0", identifier: "Apache-2.0" } },
    servers: [{ url: "/api/v1" }],
    security: [{ password: [] }, { token: [] }, {}],
    tags: (hasTasks ? [...Object.values(TAGS), "Session", "Tasks"] : [TAGS["data"]])
      .map((name) => ({ name })),
    paths: { ...Object.fromEntries(operations), ...hasTasks && OTHER_PATHS },
    components: COMPONENTS,
  };
}
