// The kernel's identifier of the current boot. With `fsync = "none"` it distinguishes a crash of the process, which loses
// nothing, from a crash of the machine. Deno lets only a process with --allow-all read /proc, so roles/main.ts imports
// this module before it gives up any permission.

function read(): string {
  // Reading without the permission would prompt on a terminal.
  if (Deno.permissions.querySync({ name: "read" }).state !== "granted") return "";
  try {
    return Deno.readTextFileSync("/proc/sys/kernel/random/boot_id").trim();
  } catch {
    // A replica server that needs the identifier logs that it is missing.
    return "";
  }
}

/** "" if the system has none, or if the process may not read it. */
export const CURRENT_BOOT: string = read();
