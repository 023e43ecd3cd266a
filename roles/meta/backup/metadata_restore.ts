// Adds to a cluster what a metadata backup has and the cluster lacks. Nothing that exists is overwritten, so an interrupted or
// partial restore can be repeated. docs/reference/backups.md, "Metadata backups".

import { isDeepStrictEqual } from "node:util";
import {
  type ClusterMetadata,
  decodeAccounts,
  relinkAdvice,
} from "../../../src/backup/metadata.ts";
import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import type { MetaBody, MetaRequestName } from "../../../src/meta/state/io.ts";
import { mergeUsers } from "../../../src/meta/tables/user_import.ts";
import { dupEnv, nameOfCluster, tableDups } from "../../../src/schema/dup_records.ts";
import type { MetadataItem, RestoreMetadata } from "../../../src/schema/messages/restore_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { CoreView } from "../cluster_view.ts";
import type { ConfigTask } from "../config_task.ts";
import type { TaskHost } from "../leader_tasks.ts";
import type { BackupTask } from "./backup_task.ts";
import type { OpenStore } from "./restore_shelf.ts";

/** The owners of the metadata. */
export interface MetadataHost extends Pick<TaskHost, "core" | "ask" | "clock" | "logger"> {
  readonly open: OpenStore;
  /** Resolves when this cluster may write to a repository. */
  readonly confirmOwner: (store: string) => Promise<void>;
  readonly backups: Pick<BackupTask, "isReady" | "policies" | "repositories" | "restorePolicy">;
  readonly config: Pick<ConfigTask, "stored" | "storeSetting" | "storeRepository">;
  /** Makes the servers reload the users. */
  readonly syncUsers: () => Promise<unknown>;
}

type Request = RequestOf<typeof RestoreMetadata>;
type Kind = MetadataItem["kind"];

/** Restores everything that it can, and returns the result for each item. */
export async function restoreMetadata(
  host: MetadataHost,
  saved: ClusterMetadata,
  current: ClusterMetadata,
  request: Request,
): Promise<MetadataItem[]> {
  const restore = new MetadataRestore(host, saved, current, request);
  await restore.accounts();
  // Policies need their repositories.
  await restore.configuration();
  await restore.policies();
  await restore.replication();
  return restore.items;
}

function named<T extends { readonly name: string }>(
  all: readonly T[],
  name: string,
): T | undefined {
  return all.find((one) => one.name === name);
}

class MetadataRestore {
  readonly items: MetadataItem[] = [];

  constructor(
    readonly host: MetadataHost,
    readonly saved: ClusterMetadata,
    readonly current: ClusterMetadata,
    readonly request: Request,
  ) {}

  async accounts(): Promise<void> {
    const { host, saved, current } = this;
    const accounts = decodeAccounts(saved);
    const merged = mergeUsers(host.core.reign!.users, accounts);
    let imported: Promise<unknown> | undefined;
    const add = (): Promise<unknown> =>
      imported ??= this.#ask("importUsers", accounts).then(host.syncUsers);
    for (const user of saved.users) {
      await this.#add("user", user.name, [user, named(current.users, user.name)], add);
    }
    for (const role of saved.roles) {
      await this.#add("role", role.name, [role, named(current.roles, role.name)], add);
      const { members } = merged.roles.get(role.name)!;
      for (const user of role.members.filter((one) => !members.includes(one))) {
        const detail = "It was revoked, or the user or role was recreated; " +
          `"grant_role ${role.name} ${user}" grants it`;
        this.#skip("membership", `${user} in ${role.name}`, detail);
      }
    }
  }

  async configuration(): Promise<void> {
    const { host: { config }, saved, current } = this;
    for (const [name, entry] of Object.entries(saved.config.stores)) {
      const pairs = Object.entries(entry).map(([key, value]) => `${key}=${value}`);
      const add = (): Promise<unknown> => config.storeRepository(name, pairs);
      await this.#add("repository", name, [entry, current.config.stores[name]], add);
    }
    for (const role of ["meta", "replica"] as const) {
      for (const [name, value] of Object.entries(saved.config[role])) {
        const add = (): Promise<unknown> => config.storeSetting(role, name, value);
        await this.#add("setting", `${role} ${name}`, [value, current.config[role][name]], add);
      }
    }
  }

  async policies(): Promise<void> {
    const { host: { confirmOwner, backups }, saved, current, request } = this;
    for (const policy of saved.policies) {
      const { name, store } = policy;
      const add = async (): Promise<void> => {
        // During a rehearsal, the policy would write into the log archive of the original cluster.
        await confirmOwner(store);
        await backups.restorePolicy(policy, !request.resumeRetention);
      };
      const note = request.resumeRetention
        ? ""
        : `Deletes no backups until "enable_backup_policy -p ${name}"`;
      await this.#add("policy", name, [policy, named(current.policies, name)], add, note);
    }
  }

  async replication(): Promise<void> {
    const { host: { core }, saved, current, request } = this;
    for (const cluster of saved.clusters) {
      const existing = named(current.clusters, cluster.name);
      if (existing === undefined && request.cluster !== core.cluster) {
        const how = cluster.self ? "--self" : `-m ${cluster.metas.join(",")}`;
        const detail = "The backup is of another cluster. If this one replaces it, run " +
          `"add_cluster ${cluster.name} ${cluster.id} ${how}"`;
        this.#skip("cluster", cluster.name, detail);
        continue;
      }
      await this.#add("cluster", cluster.name, [cluster, existing], async () => {
        if (!request.resumeReplication) await this.#pauseLinksTo(cluster.id);
        await this.#ask("clusters", { add: cluster });
      });
    }
    for (const entry of saved.links) {
      const { table, link } = entry;
      const peer = nameOfCluster(saved.clusters, link.cluster);
      const name = `${table} to ${peer}`;
      const { dups } = tableDups(new CoreView(core).tableNamed(table)?.envs ?? new Map());
      const [id, found] = [...dups].find(([, one]) => one.cluster === link.cluster) ?? [];
      if (found === undefined) {
        this.#skip("link", name, relinkAdvice(entry, saved.clusters));
        continue;
      }
      const isKnown = current.clusters.some((one) => one.id === link.cluster);
      const isPaused = found.state === "paused" || (!isKnown && !request.resumeReplication);
      const detail = isPaused && found.thrift !== "in"
        ? `Paused; "start_dup ${table} ${id}" resumes it`
        : "";
      this.items.push({ kind: "link", name, result: isKnown ? "kept" : "restored", detail });
    }
  }

  /** Recovered tables still have their links, which would run as soon as the peer is known. */
  async #pauseLinksTo(cluster: number): Promise<void> {
    for (const { name: table, envs, revision } of new CoreView(this.host.core).tables) {
      const set = new Map<string, string>();
      for (const [id, link] of tableDups(envs).dups) {
        if (link.cluster !== cluster || link.state === "paused") continue;
        set.set(dupEnv(id), JSON.stringify({ ...link, state: "paused" }));
      }
      if (set.size > 0) await this.#ask("changeDups", { table, revision, set, remove: [] });
    }
  }

  async #add(
    kind: Kind,
    name: string,
    [saved, existing]: readonly [unknown, unknown],
    add: () => Promise<unknown>,
    note = "",
  ): Promise<void> {
    if (existing !== undefined) {
      const detail = isDeepStrictEqual(saved, existing) ? "" : "Differs from the backup";
      return void this.items.push({ kind, name, result: "kept", detail });
    }
    try {
      if (!this.request.dryRun) await add();
      this.items.push({ kind, name, result: "restored", detail: note });
    } catch (error) {
      const isUnknown = error instanceof StoreError &&
        (error.code === Err.OUTCOME_UNKNOWN || error.code === Err.TIMEOUT);
      if (isUnknown || this.host.core.reign === undefined) {
        const text = `The restore was interrupted at the ${kind} "${name}"; run it again`;
        throw new StoreError(Err.OUTCOME_UNKNOWN, text);
      }
      this.#skip(kind, name, error instanceof StoreError ? error.detail : messageOf(error));
    }
  }

  #skip(kind: Kind, name: string, detail: string): void {
    this.items.push({ kind, name, result: "skipped", detail });
  }

  async #ask<Name extends MetaRequestName>(name: Name, body: MetaBody<Name>): Promise<void> {
    const { error, detail } = await this.host.ask(name, body);
    if (error !== Err.OK) throw new StoreError(error, detail);
  }
}
