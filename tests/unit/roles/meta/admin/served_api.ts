// The paths below /api/v1 of a meta server in this process, as programs and browsers ask for them.

import assert from "node:assert/strict";
import { describeApi } from "../../../../../roles/api/openapi.ts";
import { AdminApi } from "../../../../../roles/meta/admin/api.ts";
import type { AuditEntry } from "../../../../../roles/server/audit.ts";
import { httpAudit } from "../../../../../roles/server/audit.ts";
import { Gate } from "../../../../../roles/server/http/gate.ts";
import { HttpLogin } from "../../../../../roles/server/http/login.ts";
import { Router } from "../../../../../roles/server/http/route.ts";
import { PeerClusters } from "../../../../../roles/server/peer_clusters.ts";
import { API_PATH } from "../../../../../roles/server/http/routes.ts";
import { serveHttp } from "../../../../../roles/server/http/server.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import type { AuthMode } from "../../../../../src/rpc/identity/access_book.ts";
import { type Beside, SecuredCluster } from "../../secured_cluster.ts";

/** The admin token. */
export const TOKEN = "0123456789abcdef";

/** The header of a user of {@link SecuredCluster}. */
export function basic(name: string, password = `${name} password`): { authorization: string } {
  return { authorization: `Basic ${btoa(`${name}:${password}`)}` };
}

// deno-lint-ignore no-explicit-any
const described = describeApi("1") as any;

/** Why a value is not as a schema of the description says; "" if it is. */
// deno-lint-ignore no-explicit-any
function misfit(value: any, schema: any, path: string): string {
  const { $ref: reference, anyOf, oneOf, allOf, type, properties = {}, items } = schema;
  if (reference !== undefined) {
    const names: string[] = reference.slice(2).split("/");
    return misfit(value, names.reduce((at, name) => at[name], described), path);
  }
  const several = anyOf ?? oneOf;
  if (several !== undefined) {
    const reasons = several.map((one: unknown) => misfit(value, one, path));
    return reasons.includes("") ? "" : reasons.join(" or ");
  }
  for (const one of allOf ?? []) {
    const reason = misfit(value, one, path);
    if (reason !== "") return reason;
  }
  const kind = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  const kinds = kind === "number" && Number.isInteger(value) ? ["integer", "number"] : [kind];
  if (type !== undefined && ![type].flat().some((one: string) => kinds.includes(one))) {
    return `${path} is ${kind}, not ${type}`;
  }
  const parts = kind === "array"
    ? value.map((one: unknown, i: number) => [one, items ?? {}, `${path}.${i}`])
    : kind === "object"
    ? Object.entries(properties).filter(([name]) => name in value)
      .map(([name, own]) => [value[name], own, `${path}.${name}`])
    : [];
  for (const part of parts) {
    const reason = misfit(...part as [unknown, unknown, string]);
    if (reason !== "") return reason;
  }
  return "";
}

/** Every answer of an operation is as the description says. */
function checkAnswer(path: string, { status, body }: Said): void {
  const { post } = described.paths[path.replace(/\?.*/, "")] ?? {};
  if (status !== 200 || post === undefined) return;
  const { schema } = post.responses["200"].content?.["application/json"] ??
    described.components.responses.Done.content["application/json"];
  assert.equal(misfit(body, schema, "answer"), "", path);
}

/** An answer. */
export interface Said {
  readonly status: number;
  readonly headers: Headers;
  // deno-lint-ignore no-explicit-any
  readonly body: any;
}

/** See the file comment. */
export interface ServedApi {
  readonly cluster: SecuredCluster;
  /** "http://host:port". */
  readonly server: string;
  /** What the HTTP side keeps of wrong log-ins. */
  readonly audited: AuditEntry[];
  /** GET without a body, POST with one. */
  ask(path: string, headers?: Record<string, string>, body?: unknown): Promise<Said>;
  send(path: string, init: RequestInit): Promise<Said>;
  /** Another meta server leads from now on. */
  resign(): void;
}

/** Runs a story against the paths. @param peerDir What the cluster shows to others. */
export async function withApi(
  story: (api: ServedApi) => Promise<void>,
  auth: AuthMode = "required",
  peerDir = "",
  doors: Beside = {},
): Promise<void> {
  const cluster = await SecuredCluster.start(doors);
  const audited: AuditEntry[] = [];
  const audit = httpAudit((entry) => audited.push(entry));
  const gate = new Gate(new HttpLogin(TOKEN, auth, cluster.meta.book), audit);
  let isLeading = true;
  const location = "//10.0.0.9:34901/there";
  const elsewhere = () =>
    Promise.resolve({ status: 307, json: { location }, headers: { location } });
  const { core, ...home } = cluster.home;
  const seen = {
    get reign() {
      return isLeading ? core.reign : undefined;
    },
    metaServers: core.metaServers,
    deadMetaServers: [],
  };
  const peers = new PeerClusters({
    settings: { dir: peerDir, plain: false },
    ...{ node: "", role: "meta", dialMap: new Map(), log: () => {} },
  });
  const api = new AdminApi({
    home: { ...home, core: seen },
    peers,
    gate,
    version: "1",
    logger: SILENT,
    elsewhere,
  });
  const areas = new Map([[
    API_PATH,
    (visit: Parameters<AdminApi["answer"]>[0]) => api.answer(visit),
  ]]);
  const beside = { areas, gate };
  const http = await serveHttp("127.0.0.1:0", new Router(), SILENT, undefined, undefined, beside);
  const server = `http://${http.address}`;
  const send = async (path: string, init: RequestInit): Promise<Said> => {
    const response = await fetch(`${server}${API_PATH}${path}`, { redirect: "manual", ...init });
    const said = {
      status: response.status,
      headers: response.headers,
      body: await response.json(),
    };
    checkAnswer(path, said);
    return said;
  };
  const ask: ServedApi["ask"] = (path, headers = {}, body) => {
    if (body === undefined) return send(path, { headers });
    const type = { "content-type": "application/json" };
    return send(path, {
      method: "POST",
      headers: { ...type, ...headers },
      body: JSON.stringify(body),
    });
  };
  try {
    const resign = () => void (isLeading = false);
    await story({ cluster, server, audited, ask, send, resign });
  } finally {
    await api.close();
    await peers.close();
    await http.close();
    await cluster.close();
  }
}
