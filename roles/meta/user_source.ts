// Keeps the listener of a meta server up to date about users: the leader from its own state, at once;
// a standby, which must know the users as well, from the store. docs/internals/meta.md, "Users".

import { crc64 } from "../../src/base/crc.ts";
import { reportFailure } from "../../src/observe/background.ts";
import { type Coordinator, CoordinatorError } from "../../src/coordination/coordinator.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { ROLES_PATH, USERS_PATH } from "../../src/meta/state/stored.ts";
import { storedUsers, usersWithRoles } from "../../src/meta/tables/user_store.ts";
import type { AccessBook } from "../../src/rpc/identity/access_book.ts";
import type { RemoteCommands } from "../server/remote_commands.ts";

/** A standby looks this often, ms. */
const LOOK_MS = 1000;

/** See the file comment. */
export class UserSource {
  readonly #book: AccessBook;
  readonly #coordinator: Coordinator;
  #core: MetaCore | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;
  /** What the book was told of the store last; "" = it was told by the leader. */
  #seen = "";
  #reading: Promise<void> | undefined;
  #isClosed = false;

  constructor(book: AccessBook, coordinator: Coordinator) {
    this.#book = book;
    this.#coordinator = coordinator;
  }

  /** The command by which the leader makes a standby reload after a change. */
  readonly commands: RemoteCommands = {
    "sync-access": {
      brief: "Reload the users and roles",
      run: async () => {
        // A read that is in progress may have started before the change.
        await this.#reading;
        await this.#reload();
        return "OK";
      },
    },
  };

  /** Begins to look. */
  start(core: MetaCore): void {
    this.#core = core;
    this.#timer = setInterval(() => this.#look(), LOOK_MS);
    // It may lead already.
    this.changed();
    this.#look();
  }

  stop(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  /** The core stored other users, or has begun to lead. */
  changed(): void {
    const reign = this.#core?.reign;
    if (reign?.started !== true) return;
    // Not during a step of the core, because this closes connections.
    queueMicrotask(() => {
      this.#seen = "";
      this.#book.update(usersWithRoles(reign.users));
    });
  }

  #look(): void {
    if (this.#reading !== undefined) return;
    this.#reload().catch((error) => {
      // The coordinator logs its own outages.
      reportFailure("read_users", error, [(one) => one instanceof CoordinatorError]);
    });
  }

  #reload(): Promise<void> {
    return this.#reading ??= this.#read().finally(() => this.#reading = undefined);
  }

  async #read(): Promise<void> {
    if (this.#isClosed || this.#core === undefined || this.#core.role === "leading") return;
    const nodes = [
      await this.#coordinator.get(USERS_PATH),
      await this.#coordinator.get(ROLES_PATH),
    ] as const;
    // Not their versions: a store that was made anew counts from the beginning.
    const digest = nodes.map((node) => node === undefined ? "none" : crc64(node.value)).join();
    // A server that has become the leader during these reads may already have newer users.
    if (this.#isClosed || this.#core.reign?.started === true || digest === this.#seen) return;
    this.#book.update(usersWithRoles(storedUsers(...nodes)));
    this.#seen = digest;
  }
}
