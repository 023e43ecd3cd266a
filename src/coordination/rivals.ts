// What candidates tell each other through ZooKeeper: with how many replica servers each is in touch. One ephemeral node
// per candidate that has something to tell, below a node of its own beside the queue. Rules: docs/internals/meta.md,
// "Deaf leaders".

import { sleep } from "../base/async.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { reportFailure } from "../observe/background.ts";
import type { ZkClient } from "./zookeeper_client.ts";
import { isZkTransient, resultIf } from "./zookeeper_errors.ts";

const RETRY_MS = 100;

/** The voice of one session. */
export class Rivals {
  readonly #client: ZkClient;
  readonly #path: string;
  readonly #isOver: () => boolean;
  /** Own node; "" = there is none. */
  #own = "";
  #wanted = 0;
  #told = 0;
  #isTelling = false;

  constructor(client: ZkClient, root: string, isOver: () => boolean) {
    this.#client = client;
    this.#isOver = isOver;
    this.#path = `${root}/in-touch`;
  }

  /** Tells the others a number, 0 = nothing. Repeated until it is told, or the session is over. */
  async tell(servers: number): Promise<void> {
    this.#wanted = servers;
    if (this.#isTelling) return;
    this.#isTelling = true;
    while (this.#told !== this.#wanted && !this.#isOver()) {
      const next = this.#wanted;
      try {
        await this.#write(next);
        this.#told = next;
      } catch (error) {
        reportFailure("report_contacts", error, [isZkTransient]);
        await sleep(RETRY_MS);
      }
    }
    this.#isTelling = false;
  }

  async #write(servers: number): Promise<void> {
    const value = utf8(String(servers));
    if (servers === 0) {
      if (this.#own !== "") {
        await this.#client.remove(this.#own).catch(resultIf("noNode", undefined));
      }
      this.#own = "";
    } else if (this.#own !== "") await this.#client.set(this.#own, value);
    else {
      if (!(await this.#client.exists(this.#path))) {
        await this.#client.create(this.#path, new Uint8Array(0), false).catch(
          resultIf("nodeExists", ""),
        );
      }
      this.#own = await this.#client.create(`${this.#path}/of-`, value, true);
    }
  }

  /** The largest number that another candidate tells; 0 = none has told one. */
  async most(): Promise<number> {
    const names = await this.#client.children(this.#path);
    const nodes = await Promise.all(names.map((name) => this.#client.get(`${this.#path}/${name}`)));
    const others = nodes.filter((node) => node !== undefined && node.path !== this.#own);
    return Math.max(0, ...others.map((node) => Number(fromUtf8(node!.value))));
  }
}
