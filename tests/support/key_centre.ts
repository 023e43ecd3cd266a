// A Kerberos key distribution centre of MIT on this machine for one test, with a realm, principals and files of its own.
// Nothing of the machine's own configuration is read or written, and no service of the system runs. The C library finds
// it by variables of the environment, which tests of one run share: so there is one centre at a time.

import { tmpdir } from "node:os";
import { findProgram } from "./requirements.ts";
import { reservePort } from "./ports.ts";

/** The realm of all tests. */
export const REALM = "TEST.PEGASUS";

/** Held by the one centre of this process. */
const TURN = `${tmpdir()}/key-centre-${Deno.pid}.lock`;

/** Waits until no other test of this process has a centre. */
async function takeTurn(): Promise<Deno.FsFile> {
  for (;;) {
    const turn = await Deno.open(TURN, { write: true, create: true });
    await turn.lock(true);
    try {
      // Its holder took the file away.
      if (Deno.statSync(TURN).ino === turn.statSync().ino) return turn;
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
    turn.close();
  }
}

/** See the file comment. */
export class KeyCentre implements AsyncDisposable {
  /** Where all of it is; gone with the centre. */
  readonly dir: string;
  readonly #env: Readonly<Record<string, string>>;
  readonly #before: readonly (readonly [name: string, value: string | undefined])[];
  readonly #port: number;
  readonly #turn: Deno.FsFile;
  #process: Deno.ChildProcess | undefined;

  private constructor(turn: Deno.FsFile) {
    this.#turn = turn;
    this.dir = Deno.makeTempDirSync({ prefix: "key-centre-" });
    this.#port = reservePort();
    this.#env = {
      KRB5_CONFIG: `${this.dir}/krb5.conf`,
      KRB5_KDC_PROFILE: `${this.dir}/kdc.conf`,
      KRB5CCNAME: `FILE:${this.dir}/tickets`,
      KRB5RCACHENAME: `file2:${this.dir}/replays`,
    };
    this.#before = Object.keys(this.#env).map((name) => [name, Deno.env.get(name)] as const);
    for (const [name, value] of Object.entries(this.#env)) Deno.env.set(name, value);
  }

  /** From now on this process and those it starts know the centre. */
  static async start(): Promise<KeyCentre> {
    const centre = new KeyCentre(await takeTurn());
    try {
      centre.#configure();
      await centre.#run("kdb5_util", ["create", "-s", "-r", REALM, "-P", "master"]);
      await centre.resume();
    } catch (error) {
      await centre[Symbol.asyncDispose]();
      throw error;
    }
    return centre;
  }

  #configure(): void {
    const { dir } = this;
    const server = `127.0.0.1:${this.#port}`;
    Deno.writeTextFileSync(
      `${dir}/krb5.conf`,
      `[libdefaults]
  default_realm = ${REALM}
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  rdns = false
  udp_preference_limit = 1
  clockskew = 2
[realms]
  ${REALM} = {
    kdc = ${server}
  }
`,
    );
    Deno.writeTextFileSync(
      `${dir}/kdc.conf`,
      `[kdcdefaults]
  kdc_listen = ${server}
  kdc_tcp_listen = ${server}
[realms]
  ${REALM} = {
    database_name = ${dir}/principal
    key_stash_file = ${dir}/stash
    acl_file = ${dir}/acl
    max_life = 1d
  }
[logging]
  kdc = FILE:${dir}/kdc.log
`,
    );
  }

  /** Makes principals with random keys and writes them into a key table, or more of them. @returns Its path. */
  async keytab(name: string, ...principals: string[]): Promise<string> {
    const path = `${this.dir}/${name}`;
    for (const principal of principals) {
      await this.#run("kadmin.local", ["-r", REALM, "addprinc", "-randkey", principal]);
      await this.#run("kadmin.local", ["-r", REALM, "ktadd", "-k", path, principal]);
    }
    return path;
  }

  /** Tickets of a principal live no longer. @param life As "10s" or "1h". */
  async limit(principal: string, life: string): Promise<void> {
    const change = ["modprinc", "-maxlife", life, principal];
    await this.#run("kadmin.local", ["-r", REALM, ...change]);
  }

  /** New keys for a principal; the old ones stay in the table. */
  async renew(path: string, principal: string): Promise<void> {
    await this.#run("kadmin.local", ["-r", REALM, "ktadd", "-k", path, principal]);
  }

  /** Fetches a ticket into the centre's cache, as a user does who logs in. @param life As "10s" or "1h". */
  async logIn(keytab: string, principal: string, life = "1h"): Promise<void> {
    await this.#run("kinit", ["-l", life, "-k", "-t", keytab, principal]);
  }

  /** Runs a program of MIT's with the centre's files. @throws {Error} If it fails, with what it said. */
  async #run(program: string, args: readonly string[]): Promise<void> {
    const command = new Deno.Command(findProgram(program)!, { args: [...args] });
    const { code, stdout, stderr } = await command.output();
    if (code === 0) return;
    const said = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("");
    throw new Error(`${program} ${args.join(" ")}: ${said}`);
  }

  /** Answers, again after {@link pause}. */
  async resume(): Promise<void> {
    const options = { args: ["-n", "-r", REALM], stdout: "null", stderr: "null" };
    this.#process = new Deno.Command(findProgram("krb5kdc")!, options as Deno.CommandOptions)
      .spawn();
    for (let tries = 0;; tries++) {
      try {
        (await Deno.connect({ hostname: "127.0.0.1", port: this.#port })).close();
        return;
      } catch (error) {
        if (tries === 1000) throw error;
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    }
  }

  /** No server listens there any more. */
  async pause(): Promise<void> {
    const ended = this.#process;
    this.#process = undefined;
    ended?.kill("SIGTERM");
    await ended?.status;
  }

  /** Takes questions and does not answer, as behind a broken network. @returns Ends that; no program listens any more. */
  async stall(): Promise<() => Promise<void>> {
    await this.pause();
    const listener = Deno.listen({ hostname: "127.0.0.1", port: this.#port });
    const held: Deno.Conn[] = [];
    const accepting = (async () => {
      for await (const conn of listener) held.push(conn);
    })();
    return async () => {
      listener.close();
      for (const conn of held) conn.close();
      await accepting;
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.pause();
      for (const [name, value] of this.#before) {
        if (value === undefined) Deno.env.delete(name);
        else Deno.env.set(name, value);
      }
      Deno.removeSync(this.dir, { recursive: true });
    } finally {
      Deno.removeSync(TURN);
      this.#turn.close();
    }
  }
}
