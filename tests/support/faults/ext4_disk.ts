// A small ext4 file system in an image file, which can turn read-only while files are open, as it does after an I/O
// error. Only root may mount one.

/** Why no such disk can be mounted here; `undefined` if one can. */
export function ext4DiskMissing(): string | undefined {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-disk-" });
  try {
    new Ext4Disk(`${dir}/disk`, 8).unmount();
    return undefined;
  } catch (error) {
    return `This user may not mount a loop device. Run the tests as root. ${error}`;
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** The image is next to the mount point. */
export class Ext4Disk {
  readonly #path: string;

  /** Creates and mounts it. @throws {Error} Without the permission to. */
  constructor(path: string, mebibytes: number) {
    this.#path = path;
    Deno.mkdirSync(path, { recursive: true });
    run("/usr/sbin/mkfs.ext4", "-q", "-m0", `${path}.img`, `${mebibytes}M`);
    this.#mount();
  }

  #mount(): void {
    run("/usr/bin/mount", "-o", "loop,errors=remount-ro", `${this.#path}.img`, this.#path);
  }

  /** Aborts the journal: every later change fails, and what was not synced is lost. */
  turnReadOnly(): void {
    run("/usr/bin/mount", "-o", "remount,abort", this.#path);
  }

  /** Mounts it again, writable. No process may have a file open in it. */
  repair(): void {
    this.unmount();
    // A mount namespace that another test created meanwhile keeps the aborted file system alive, and mounting the same
    // image would share it.
    const image = `${this.#path}.img`;
    run("/usr/bin/cp", "--sparse=always", image, `${image}.new`);
    Deno.renameSync(`${image}.new`, image);
    this.#mount();
  }

  unmount(): void {
    run("/usr/bin/umount", "-l", this.#path);
  }
}

function run(program: string, ...args: string[]): void {
  const { success, stderr } = new Deno.Command(program, { args }).outputSync();
  if (success) return;
  throw new Error(`${program} ${args.join(" ")}: ${new TextDecoder().decode(stderr).trim()}`);
}
