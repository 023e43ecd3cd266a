// A disk whose syncs can be slowed while a server runs. It works for any program on Linux, because slow_sync.c
// intercepts the system calls. Tests that use it need "cc".

import { fileURLToPath } from "node:url";
import { cached } from "../run_cache.ts";

const SOURCE = fileURLToPath(new URL("./slow_sync.c", import.meta.url));

/** The syncs of the processes that were started through {@link SlowDisk.through}. */
export class SlowDisk {
  /** The words to put before a server's command. The server keeps the process ID. */
  readonly through: readonly string[];
  readonly #controlFile: string;

  private constructor(launcher: string, controlFile: string) {
    this.through = [launcher, controlFile];
    this.#controlFile = controlFile;
    Deno.writeFileSync(controlFile, new Uint8Array(8));
  }

  /** Creates the control file, with no delay. @throws {Error} If the launcher does not compile. */
  static async create(controlFile: string): Promise<SlowDisk> {
    const dir = await cached("slow-sync", async (dir) => {
      const args = ["-O1", "-pthread", "-o", `${dir}/slow_sync`, SOURCE];
      const { success, stderr } = await new Deno.Command("cc", { args }).output();
      if (!success) {
        throw new Error(`Cannot compile ${SOURCE}: ${new TextDecoder().decode(stderr)}`);
      }
    });
    return new SlowDisk(`${dir}/slow_sync`, controlFile);
  }

  /** Adds this latency to every fsync and fdatasync from now on. Zero ends the fault. */
  setDelay(ms: number): void {
    using file = Deno.openSync(this.#controlFile, { write: true });
    file.writeSync(new Uint8Array(Uint32Array.of(ms).buffer));
  }

  /** Every sync fails with EIO until the next {@link setDelay}. */
  failSyncs(): void {
    this.setDelay(2 ** 32 - 1);
  }

  /** The number of syncs that have been delayed or failed. */
  get delayedSyncs(): number {
    return new Uint32Array(Deno.readFileSync(this.#controlFile).slice().buffer)[1]!;
  }
}
