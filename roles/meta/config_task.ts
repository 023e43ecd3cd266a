// Settings changed at run time and backup repositories, stored in the cluster and sent to every server. Invariant: each
// start of a server gets the newest version, one update at a time. A cluster that has stored nothing sends nothing.

import { fromUtf8 } from "../../src/base/bytes.ts";
import type { Now } from "../../src/base/clock.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { declaredSettings } from "../../src/config/settings.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { toJson } from "../../src/schema/codec/json_record.ts";
import { checkStoredStore, type StoredStores } from "../process/stored_repositories.ts";
import type { RemoteCommands } from "../server/remote_commands.ts";
import type { ConfigUpdate } from "../server/stored_config.ts";
import { type LeaderTask, refuse, type TaskReign } from "./leader_tasks.ts";
import { putChange } from "../../src/meta/state/io.ts";

const CHECK_MS = 500;
/** Far below the size limit of a ZooKeeper node, above which a write would cost the leader its connection. */
const CONFIG_BYTES_MAX = 32 * 1024;
/** Settings that control access. A restart must always bring back the operator's value. */
const NEVER_STORED: readonly string[] = ["allow-list"];

type Role = "meta" | "replica";
type Values = Readonly<Record<string, string>>;

/** The JSON in the node of the task. */
interface StoredConfig {
  readonly meta: Values;
  readonly replica: Values;
  readonly stores: StoredStores;
}

/** A live server. */
export interface ConfigTarget {
  readonly address: string;
  readonly role: Role;
  /** Differs between two starts of the server. @throws {StoreError} If it does not respond */
  readonly start: () => Promise<number> | number;
}

/** The dependencies of the task. */
export interface ConfigTaskOptions {
  readonly targets: () => readonly ConfigTarget[];
  /** Runs a maintenance command on a server. @throws {StoreError} */
  readonly remote: (address: string, command: string, words: readonly string[]) => Promise<string>;
  /** The leader's `backup-stores` file, with which stored repositories would have no effect; "" if it has none. */
  readonly storesFile: string;
  /** The value of `backup-root`. */
  readonly backupRoot: string;
  readonly logger: Pick<Logger, "warn">;
}

/** See the file comment. */
export class ConfigTask implements LeaderTask {
  readonly name = "stored settings";
  readonly root = "/configuration";
  readonly handlers = [];
  readonly #options: ConfigTaskOptions;
  #reign: TaskReign | undefined;
  #config: StoredConfig = { meta: {}, replica: {}, stores: {} };
  #version = -1;
  /** By address: the start of the server and the version that it has. */
  readonly #delivered = new Map<string, string>();
  readonly #lastErrors = new Map<string, string>();
  readonly #deliveries = new Map<string, Promise<void>>();
  #writes: Promise<unknown> = Promise.resolve();
  #checkAt = -Infinity;

  constructor(options: ConfigTaskOptions) {
    this.#options = options;
  }

  begin(reign: TaskReign, [node]: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#config = {
      meta: {},
      replica: {},
      stores: {},
      ...node && JSON.parse(fromUtf8(node.value)),
    };
    this.#version = node?.version ?? -1;
    this.#delivered.clear();
  }

  tick({ mono }: Now): void {
    if (this.#version < 0 || mono < this.#checkAt) return;
    this.#checkAt = mono + CHECK_MS;
    for (const target of this.#options.targets()) {
      if (!this.#deliveries.has(target.address)) void this.#deliver(target);
    }
  }

  end(): void {
    this.#reign = undefined;
  }

  /** The maintenance commands behind `server_config` and the `*_backup_store` commands. */
  get commands(): RemoteCommands {
    return {
      "stored-config": {
        brief: "Print the settings and backup repositories that are stored in the cluster",
        run: () => {
          this.#needReign();
          return JSON.stringify(this.#config);
        },
      },
      "store-setting": {
        args: "meta|replica NAME [VALUE]",
        brief: "Store a setting for all servers of a role; without a value, remove it",
        run: ([role, name = "", value]) => this.storeSetting(role, name, value),
      },
      "store-repository": {
        args: "NAME [KEY=VALUE...]",
        brief: "Store a backup repository; without keys, remove it",
        run: ([name = "", ...pairs]) => this.storeRepository(name, pairs),
      },
    };
  }

  /** The stored configuration; `undefined` until this leader has read it. */
  get stored(): StoredConfig | undefined {
    return this.#reign?.mayAct === true ? this.#config : undefined;
  }

  /** Stores a setting, or removes it if there is no value. @throws {StoreError} */
  storeSetting(
    role: string | undefined,
    name: string,
    value: string | undefined,
  ): Promise<string> {
    if (role !== "meta" && role !== "replica") refuse('Expected "meta" or "replica" first');
    const field = declaredSettings(role).find(({ key }) => key === name)?.field;
    const parsed = value === undefined ? undefined : field?.parse(value);
    if (parsed?.ok === false) refuse(`Invalid value for "${name}": expected ${parsed.expected}`);
    if (value !== undefined && field?.reload !== true) {
      refuse(`"${name}" is not a setting that a running ${role} server can change`);
    }
    if (value !== undefined && NEVER_STORED.includes(name)) {
      refuse(`"${name}" controls access, so only a flag, variable or file sets it permanently`);
    }
    return this.#update((config) => ({ ...config, [role]: replaced(config[role], name, value) }));
  }

  /** Stores a repository, or removes it if there are no pairs. @throws {StoreError} */
  async storeRepository(name: string, pairs: readonly string[]): Promise<string> {
    const entry = Object.fromEntries(pairs.map((pair) => {
      const [, key, value] = /^([\w-]+)=(.*)$/.exec(pair) ??
        refuse(`Expected KEY=VALUE, got "${pair}"`);
      return [key!, value!];
    }));
    if (pairs.length > 0) {
      const { storesFile } = this.#options;
      if (storesFile !== "") {
        refuse(
          `The servers read their repositories from "${storesFile}" (setting "backup-stores"): add ` +
            "it to that file on every server; no restart is needed",
        );
      }
      await checkStoredStore(name, entry, this.#options.backupRoot)
        .catch((error: Error) => refuse(error.message));
    }
    return await this.#update((config) => {
      if (pairs.length === 0 && !Object.hasOwn(config.stores, name)) {
        refuse(`No repository "${name}" is stored`);
      }
      return {
        ...config,
        stores: replaced(config.stores, name, pairs.length === 0 ? undefined : entry),
      };
    });
  }

  #needReign(): TaskReign {
    if (this.#reign?.mayAct === true) return this.#reign;
    throw new StoreError(Err.INVALID_STATE, "This meta server is not the leader, or not ready yet");
  }

  /** Stores a change, and resolves when every live server has been offered it. */
  async #update(change: (config: StoredConfig) => StoredConfig): Promise<string> {
    const write = async (): Promise<void> => {
      const reign = this.#needReign();
      const config = change(this.#config);
      const value = toJson(config);
      if (value.length > CONFIG_BYTES_MAX) {
        refuse(`The stored configuration would exceed its limit of ${CONFIG_BYTES_MAX} bytes`);
      }
      const [stored] = await reign.write([putChange(this.root, value, this.#version)]);
      if (this.#reign === reign) [this.#config, this.#version] = [config, stored!];
    };
    await (this.#writes = this.#writes.then(write, write));
    await Promise.all(this.#options.targets().map((target) => this.#deliver(target)));
    return "OK";
  }

  #deliver(target: ConfigTarget): Promise<void> {
    const { address } = target;
    const delivery = Promise.resolve(this.#deliveries.get(address)).then(() => this.#send(target))
      .finally(() => {
        if (this.#deliveries.get(address) === delivery) this.#deliveries.delete(address);
      });
    this.#deliveries.set(address, delivery);
    return delivery;
  }

  /** A failure is retried at the next check, and logged once. */
  async #send({ address, role, start }: ConfigTarget): Promise<void> {
    let state = "";
    let problem: string;
    try {
      state = `${await start()}/${this.#version}`;
      if (this.#delivered.get(address) === state || this.#reign?.mayAct !== true) return;
      const update: ConfigUpdate = { settings: this.#config[role], stores: this.#config.stores };
      problem = await this.#options.remote(address, "config-sync", [JSON.stringify(update)]);
      this.#delivered.set(address, state);
    } catch (error) {
      problem = String(error);
    }
    if (problem !== "" && problem !== this.#lastErrors.get(address)) {
      this.#options.logger.warn("A server has not applied the stored configuration", {
        address,
        problem,
      });
    }
    this.#lastErrors.set(address, problem);
  }
}

function replaced<T>(
  all: Readonly<Record<string, T>>,
  name: string,
  value: T | undefined,
): Record<string, T> {
  const others = Object.entries(all).filter(([key]) => key !== name);
  return Object.fromEntries(value === undefined ? others : [...others, [name, value]]);
}
