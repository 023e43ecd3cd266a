// The RPCs of a meta server: what the core answers is handed to it, the rest is answered here.
// See docs/internals/meta.md, "Writing".

import { Err, StoreError } from "../../src/base/errors.ts";
import { META_REQUESTS, type MetaRequest, type MetaRequestName } from "../../src/meta/state/io.ts";
import type { IncomingCall, RpcServer } from "../../src/rpc/contract.ts";
import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { RemoteCommand } from "../../src/schema/messages/meta_rpc.ts";
import { ExportState } from "../../src/schema/messages/operator_rpc.ts";
import type { AnyRpc, RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import { COMMIT } from "../process/commit.ts";
import { accessChangeOf, type BarrierHost, whenEnforced } from "./access_barrier.ts";
import { judgeOf } from "./authorize.ts";
import { type RemoteCommands, runRemote } from "../server/remote_commands.ts";
import { formatPartition } from "../../src/base/ids.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import type { MetaDriver } from "./meta_driver.ts";
import { type DrainHost, drainThenDrop } from "./transaction_drain.ts";
import { reportFailure } from "../../src/observe/background.ts";
import type { Gateways } from "./watch/gateways.ts";

/** A part of an export has about a megabyte: to send it is a step of a few ms. */
const PIECES_PER_PART = 10;
const EXPORT_KEPT_MS = 60_000;

/** Registers a handler for every RPC of meta. */
export function registerHandlers(
  server: RpcServer,
  driver: MetaDriver,
  about: { readonly version: string; readonly startedAt: number; readonly httpPort: number },
  commands: () => RemoteCommands,
  host: Omit<DrainHost & BarrierHost, "core">,
  gateways: Pick<Gateways, "report">,
): void {
  server.judge = judgeOf(driver.core);
  for (const name of Object.keys(META_REQUESTS) as MetaRequestName[]) {
    const rpc: AnyRpc = META_REQUESTS[name];
    // To a new leader a thousand servers tell at once what they store: 1 ms of work each. Beacons must not wait for that.
    const priority = name === "beacon" ? "heartbeat" : "request";
    server.handle(
      rpc,
      (body, call) => {
        const request = { name, body } as MetaRequest;
        if (request.name === "clusterInfo" && request.body.gateway !== undefined) {
          gateways.report(call.remote?.replace(/:\d+$/, "") ?? "", false, request.body.gateway);
        }
        // Callers have no name where access is not controlled.
        const change = call.who?.name ? accessChangeOf(request) : undefined;
        if (change !== undefined) {
          const { core } = driver;
          const check = host.followerCheck(request);
          return driver.request(request, whenEnforced({ ...host, core }, change, call, check));
        }
        if (request.name !== "dropTable") return driver.request(request, call);
        const drop = () => driver.request(request, call);
        void drainThenDrop({ ...host, core: driver.core }, request.body, call, drop);
      },
      priority,
    );
  }
  server.handle(
    ServerInfo,
    (_request, call) => {
      const caller = call.remote ?? "";
      const own = { commit: COMMIT, residentBytes: Deno.memoryUsage().rss };
      call.reply({ role: "meta", ...about, ...own, shardCount: 0, incarnation: 0, caller });
    },
  );
  const exports = new Exports(driver);
  server.handle(ExportState, ({ part }, call) => {
    exports.take(part).then(
      (answer) => call.reply(answer),
      (error) => fail(call, error, Err.STORE_FAILED),
    );
  });
  server.handle(RemoteCommand, ({ command, args }, call) => {
    const all = { ...commands(), ...coreCommands(driver.core) };
    runRemote(all, command, args).then(
      (output) => call.reply({ output }),
      (error) => fail(call, error, Err.INTERNAL),
    );
  });
}

/** Fails a call. An error without a code gets `code`. A bug is also logged, because its stack does not reach the caller. */
function fail(call: Pick<IncomingCall<never>, "fail">, error: unknown, code: number): void {
  if (error instanceof StoreError) return call.fail(error.code, error.detail);
  if (error instanceof TypeError || error instanceof RangeError) {
    reportFailure("meta_request", error);
  }
  call.fail(code, String(error));
}

/** The newest export, as long as a client takes it part by part. */
class Exports {
  readonly #driver: MetaDriver;
  #name = "";
  #pieces: readonly string[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(driver: MetaDriver) {
    this.#driver = driver;
  }

  /** @throws {StoreError} If the export is over, or this process does not lead. */
  async take(part: RequestOf<typeof ExportState>["part"]): Promise<ResponseOf<typeof ExportState>> {
    if (part === undefined) {
      return { text: (await this.#driver.exportState()).join(""), of: "", parts: 1 };
    }
    const { of, index } = part;
    if (of === "") {
      this.#pieces = await this.#driver.exportState();
      this.#name = crypto.randomUUID();
    } else if (of !== this.#name) {
      throw new StoreError(
        Err.INVALID_STATE,
        "Another export has started, or this one timed out",
      );
    }
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#name = "";
      this.#pieces = [];
    }, EXPORT_KEPT_MS);
    Deno.unrefTimer(this.#timer);
    const pieces = this.#pieces.slice(index * PIECES_PER_PART, (index + 1) * PIECES_PER_PART);
    const parts = Math.ceil(this.#pieces.length / PIECES_PER_PART);
    return { text: pieces.join(""), of: this.#name, parts };
  }
}

/** Maintenance commands of a meta server, for `remote_command` of the shell. */
function coreCommands(core: MetaCore): RemoteCommands {
  return {
    "server-state": {
      brief: "State of this server: standby, loading or leading",
      run: () => core.role,
    },
    "flush-log": {
      brief: "Accepted for Apache Pegasus tools; a meta server does not buffer its log",
      run: () => "OK",
    },
    proposals: {
      brief: "Partitions that are being reconfigured or are stuck",
      run: () => proposalsOf(core),
    },
  };
}

/** One line per partition that is on its way somewhere, or cannot go anywhere. */
function proposalsOf(core: MetaCore): string {
  const lines: string[] = [];
  for (const table of core.reign?.cluster.tables.values() ?? []) {
    for (const { partition, actions, inFlight, stuck } of table.partitions) {
      const name = formatPartition(partition);
      if (inFlight !== undefined) lines.push(`${name} storing ${inFlight.change} ${inFlight.node}`);
      else if (actions[0] !== undefined) {
        const { change, node, target, source } = actions[0];
        lines.push(`${name} ${source} asks ${target}: ${change} ${node}`);
      } else if (stuck !== "") lines.push(`${name} stuck: ${stuck}`);
    }
  }
  return lines.join("\n");
}
