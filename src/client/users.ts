// Users and their rights, as asked of the meta leader: `cluster.admin.users`. Passwords stay here: what
// is sent is what a server keeps of them (src/rpc/identity/scram.ts). See docs/develop/client-typescript.md, "Users".

import { Err, StoreError } from "../base/errors.ts";
import { makeVerifier } from "../rpc/identity/scram.ts";
import type { RightName, RoleRecord, Verifier } from "../schema/access.ts";
import {
  CreateRole,
  DropRole,
  DropUser,
  Grant,
  GrantRole,
  ListRoles,
  ListUsers,
  PutUser,
  type UserInfo,
} from "../schema/messages/access_rpc.ts";
import { checkOptions, type NamesOf, needOptions } from "./option_names.ts";
import { bytesOf } from "./options.ts";
import type { MetaCalls } from "./routes/meta_client.ts";

/** Shorter passwords are refused: they can be guessed. */
const PASSWORD_CHARACTERS_MIN = 8;
const PASSWORD_CHARACTERS_MAX = 1024;

/** Options of {@link Users.create}. */
interface CreateUserOptions {
  /** Absent: the user comes with a certificate of this name. */
  readonly password?: string;
  /** May do everything. @default false */
  readonly admin?: boolean;
}

const USER_OPTIONS: NamesOf<CreateUserOptions> = { password: true, admin: true };

const ROLE_OPTIONS: NamesOf<{ admin?: boolean }> = { admin: true };

/**
 * Users, roles and permissions: `cluster.admin.users`. Passwords never leave the process; only
 * their verifiers are sent.
 */
export class Users {
  readonly #meta: MetaCalls;

  /** @internal */
  constructor(meta: MetaCalls) {
    this.#meta = meta;
  }

  /**
   * Creates a user. Without a `password`, the user logs in with a certificate of this name.
   * `admin` grants every permission.
   */
  async create(name: string, options: CreateUserOptions): Promise<void> {
    needOptions("create", options, USER_OPTIONS);
    const { password, admin = false } = options;
    const verifier = password === undefined ? undefined : verifierOf(password);
    await this.#meta.change(PutUser, { name, action: "create", admin, verifier });
  }

  /** Changes a user's password, and closes the connections that used the old one. */
  async setPassword(name: string, password: string): Promise<void> {
    const verifier = verifierOf(password);
    await this.#meta.change(PutUser, { name, action: "password", admin: false, verifier });
  }

  /** Removes a user. */
  async drop(name: string): Promise<void> {
    await this.#meta.change(DropUser, { name });
  }

  /** Lists the users with their roles and permissions. */
  async list(): Promise<UserInfo[]> {
    return (await this.#meta.ask(ListUsers, {})).users;
  }

  /**
   * Creates a role. Grant permissions to it as `role:NAME`. With `admin`, its users have every
   * permission.
   */
  async createRole(name: string, options: { readonly admin?: boolean } = {}): Promise<void> {
    checkOptions("createRole", options, ROLE_OPTIONS);
    await this.#meta.change(CreateRole, { name, admin: options.admin ?? false });
  }

  /** Removes a role, also from the users who have it. */
  async dropRole(name: string): Promise<void> {
    await this.#meta.change(DropRole, { name });
  }

  /** Gives a role to a user. */
  async grantRole(role: string, user: string): Promise<void> {
    await this.#meta.change(GrantRole, { role, user, revoke: false });
  }

  /** Takes a role from a user. */
  async revokeRole(role: string, user: string): Promise<void> {
    await this.#meta.change(GrantRole, { role, user, revoke: true });
  }

  /** Lists the roles with their permissions. */
  async listRoles(): Promise<RoleRecord[]> {
    return (await this.#meta.ask(ListRoles, {})).roles;
  }

  /**
   * Grants permissions on a table to a user or to `role:NAME`. Without a table, `admin` applies to
   * the whole cluster.
   */
  async grant(user: string, rights: readonly RightName[], table = ""): Promise<void> {
    await this.#meta.change(Grant, { user, rights: [...rights], table, revoke: false });
  }

  /** Revokes permissions. */
  async revoke(user: string, rights: readonly RightName[], table = ""): Promise<void> {
    await this.#meta.change(Grant, { user, rights: [...rights], table, revoke: true });
  }
}

function verifierOf(password: string): Verifier {
  bytesOf("password", password);
  const { length } = password;
  if (length >= PASSWORD_CHARACTERS_MIN && length <= PASSWORD_CHARACTERS_MAX) {
    return makeVerifier(password);
  }
  throw new StoreError(
    Err.INVALID_ARGUMENT,
    `The password has ${length} characters, expected ${PASSWORD_CHARACTERS_MIN} to ` +
      `${PASSWORD_CHARACTERS_MAX}`,
  );
}
