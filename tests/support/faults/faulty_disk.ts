// Faults in chosen files of a running process, which faulty_disk.c injects. Tests that use them need "cc".

import { fileURLToPath } from "node:url";
import { cached } from "../run_cache.ts";

const SOURCE = fileURLToPath(new URL("./faulty_disk.c", import.meta.url));

/** In the order of the C file. */
const FAULTS = [
  "none",
  // Every `pread` that misses the page cache takes `argument` µs longer, whatever its file.
  "slowMisses",
  // Reads and syncs take `argument` µs longer.
  "slow",
  "hung",
  "hungReads",
  "hungSyncs",
  // The 4 KiB at the offset `argument` cannot be read.
  "badSector",
  // One sync in `argument` fails, and so do a few writes and reads.
  "randomErrors",
  // The sync with the number `argument` takes effect, but never returns.
  "lastSync",
  // Every read, write and sync fails with EIO.
  "errors",
  "readErrors",
] as const;

export class FaultyDisk {
  /** Without arguments, it controls the faults of this process, which was started with {@link env}. */
  constructor(readonly controlFile = Deno.env.get("FAULTY_DISK"), readonly library = "") {}

  static async create(controlFile = Deno.makeTempFileSync()) {
    const dir = await cached("faulty-disk", async (dir) => {
      const args = ["-O1", "-shared", "-fPIC", "-o", `${dir}/faulty_disk.so`, SOURCE];
      const { success, stderr } = await new Deno.Command("cc", { args }).output();
      if (!success) throw new Error(new TextDecoder().decode(stderr));
    });
    Deno.writeFileSync(controlFile, new Uint8Array(1024));
    return new FaultyDisk(controlFile, `${dir}/faulty_disk.so`);
  }

  get env() {
    const LD_PRELOAD = `${Deno.env.get("LD_PRELOAD") ?? ""} ${this.library}`.trim();
    return { LD_PRELOAD, FAULTY_DISK: this.controlFile };
  }

  /** The words to put before a server's command. */
  get through() {
    return ["env", ...Object.entries(this.env).map((pair) => pair.join("="))];
  }

  /** Replaces the fault. @param pattern A shell pattern for paths, in which `*` also matches slashes. */
  inject(fault: typeof FAULTS[number], pattern = "*", argument = 0, seed = 0) {
    this.heal();
    this.#write(16, new TextEncoder().encode(`${pattern}\0`));
    this.#write(4, Uint32Array.of(argument, 0, seed));
    this.#write(0, Uint32Array.of(FAULTS.indexOf(fault)));
  }

  heal() {
    this.#write(0, Uint32Array.of(0));
  }

  /** The number of system calls that the last fault has affected. */
  get hits() {
    return new Uint32Array(Deno.readFileSync(this.controlFile).slice().buffer)[2];
  }

  /** Runs a script with these faults, on one of the two addons. @returns Its output, unless it fails by itself. */
  async run(script: string, args: readonly unknown[], addon = "built") {
    const { success, signal, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-qA", script, ...args.map(String)],
      env: { ...this.env, PEGASUS_ENGINE_ADDON: addon },
    }).output();
    this.heal();
    if (success || signal === "SIGKILL") return new TextDecoder().decode(stdout);
    throw new Error(`${addon} addon, ${args}: ${signal ?? ""} ${new TextDecoder().decode(stderr)}`);
  }

  #write(offset, array) {
    using file = Deno.openSync(this.controlFile, { write: true });
    file.seekSync(offset, Deno.SeekMode.Start);
    file.writeSync(new Uint8Array(array.buffer));
  }

  [Symbol.dispose]() {
    this.heal();
    Deno.removeSync(this.controlFile);
  }
}
