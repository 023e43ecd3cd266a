// Keeps the listener of a meta server up to date about users: the leader from its own state, at once;
// a standby, which must know the users as well, from the store. docs/internals/meta.md, "Users".

import { crc64 } from "../../src/base/crc.ts";
import { reportFailure } from "../../src/observe/background.ts";
import { type Coordinator, CoordinatorError } from "../../src/coordination/coordinator.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { ROLES_PATH, USERS_PATH } from "../../src/meta/state/stored.ts";
import { storedUsers, usersWithRoles } from "../../src/meta/tables/user_store.ts";
import type { AccessBook } from "../../src/rpc/identity/access_book.ts";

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
  #isLooking = false;
  #isClosed = false;

  constructor(book: AccessBook, coordinator: Coordinator) {
    this.#book = book;
    this.#coordinator = coordinator;
  }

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
    // After the answer, which is on its way: a user who changes their own password is cut off by this.
    queueMicrotask(() => {
      this.#seen = "";
      this.#book.update(usersWithRoles(reign.users));
    });
  }

  async #look(): Promise<void> {
    if (this.#isLooking || this.#isClosed || this.#core?.role === "leading") return;
    this.#isLooking = true;
    try {
      const nodes = [
        await this.#coordinator.get(USERS_PATH),
        await this.#coordinator.get(ROLES_PATH),
      ] as const;
      // Not their versions: a store that was made anew counts from the beginning.
      const digest = nodes.map((node) => node === undefined ? "none" : crc64(node.value)).join();
      // A server that has become the leader during these reads may already have newer users.
      if (this.#isClosed || this.#core?.reign?.started === true || digest === this.#seen) return;
      this.#book.update(usersWithRoles(storedUsers(...nodes)));
      this.#seen = digest;
    } catch (error) {
      // The coordinator logs its own outages.
      reportFailure("read_users", error, [(one) => one instanceof CoordinatorError]);
    } finally {
      this.#isLooking = false;
    }
  }
}
