// A file system that can really lose its page cache: ext4 in a loop-mounted image, which only root may mount.

import assert from "node:assert/strict";

/** FS_IOC_SHUTDOWN, and its flag that discards the journal's pending transactions and all dirty pages. */
const SHUTDOWN = 0x8004587dn;
const WITHOUT_FLUSH = 2;

function run(program, ...args) {
  const { success, stdout, stderr } = new Deno.Command(program, { args }).outputSync();
  if (!success) throw new Error(`${program}: ${new TextDecoder().decode(stderr).trim()}`);
  return new TextDecoder().decode(stdout).trim();
}

/** Returns why this machine cannot cut the power of a disk, or `undefined` if it can. */
export function powerCutMissing() {
  const dir = Deno.makeTempDirSync();
  try {
    using _disk = new VolatileDisk(dir, 16);
    return undefined;
  } catch (error) {
    return `Power cuts need root, loop devices and mkfs.ext4. ${error.message}`;
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

export class VolatileDisk {
  #image = Deno.realPathSync(Deno.makeTempFileSync({ prefix: "pegasus-image-" }));
  path;

  constructor(path, mebibytes = 2048) {
    this.path = path;
    try {
      Deno.mkdirSync(path, { recursive: true });
      Deno.truncateSync(this.#image, mebibytes * 2 ** 20);
      run("/usr/sbin/mkfs.ext4", "-q", this.#image);
      this.#mount();
    } catch (error) {
      Deno.removeSync(this.#image);
      throw error;
    }
    Deno.removeSync(`${path}/lost+found`);
    this.commitJournal();
  }

  #mount() {
    run("mount", "-o", "loop,commit=600", this.#image, this.path);
  }

  /** Makes renames and deletions durable without the contents of files, as another program's fsync does. */
  commitJournal() {
    Deno.utimeSync(this.path, new Date(), new Date());
    using root = Deno.openSync(this.path);
    root.syncSync();
  }

  /** Discards everything that is not synced. All I/O fails until {@link restore}. */
  cut() {
    const device = run("findmnt", "-n", "-o", "SOURCE", "--mountpoint", this.path);
    const backing = run("/usr/sbin/losetup", "-n", "-O", "BACK-FILE", device);
    assert.equal(backing, this.#image, "only the test's own file system may be shut down");
    const libc = Deno.dlopen("libc.so.6", {
      open: { parameters: ["buffer", "i32"], result: "i32" },
      ioctl: { parameters: ["i32", "u64", "buffer"], result: "i32" },
      close: { parameters: ["i32"], result: "i32" },
    });
    const fd = libc.symbols.open(new TextEncoder().encode(`${this.path}\0`), 0);
    const result = libc.symbols.ioctl(fd, SHUTDOWN, Uint32Array.of(WITHOUT_FLUSH));
    libc.symbols.close(fd);
    libc.close();
    assert.equal(result, 0, "the file system did not shut down");
  }

  /** Mounts what has survived. It uses a copy, because another test's mount namespace may still hold the failed file system. */
  restore() {
    run("umount", "-l", this.path);
    run("cp", "--sparse=always", this.#image, `${this.#image}.copy`);
    Deno.renameSync(`${this.#image}.copy`, this.#image);
    this.#mount();
  }

  [Symbol.dispose]() {
    run("umount", "-l", this.path);
    Deno.removeSync(this.#image);
  }
}
