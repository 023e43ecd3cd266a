// A run in namespaces of its own: network, mounts and processes. Whatever it makes there - hosts, links, firewalls,
// servers - is gone with its first process, however that ends, and nothing outside can be reached or changed.
// Page: tests/chaos/README.md.

// The new mounts have a /run of their own, so that names of hosts stay inside ("ip netns" keeps them in /run/netns).
const ENTER =
  'mount -t tmpfs pegasus-cuts /run && cp /etc/hosts /run/hosts && mount --bind /run/hosts /etc/hosts && ip link set lo up && exec "$0" "$@"';

/** Why this machine does not allow hosts; `undefined` if it does. */
export function hostsForbidden(): string | undefined {
  const trial =
    "ip netns add host && ip link add name lan type bridge && ip netns exec host nft add table ip cuts";
  const [program, ...args] = command("/bin/sh", ["-c", trial]);
  const { success, stderr } = new Deno.Command(program!, { args }).outputSync();
  if (success) return undefined;
  return `This user may not create network namespaces. Run the tests as root. ${
    new TextDecoder().decode(stderr).trim()
  }`;
}

/**
 * Runs a program in new namespaces until it ends. SIGINT and SIGTERM end it and everything it started.
 *
 * @returns Its exit code; 130 after a signal.
 */
export async function runInside(program: string, args: readonly string[]): Promise<number> {
  const [first, ...rest] = command(program, args);
  const child = new Deno.Command(first!, { args: rest, stdin: "null" }).spawn();
  let wasEnded = false;
  const end = () => {
    wasEnded = true;
    // The first process of the namespaces dies with this one, and everything else with that.
    child.kill("SIGKILL");
  };
  const signals = ["SIGINT", "SIGTERM"] as const;
  for (const signal of signals) Deno.addSignalListener(signal, end);
  try {
    const { code } = await child.status;
    return wasEnded ? 130 : code;
  } finally {
    for (const signal of signals) Deno.removeSignalListener(signal, end);
  }
}

function command(program: string, args: readonly string[]): string[] {
  return [
    ...["/usr/bin/setpriv", "--pdeathsig", "KILL"],
    ...["/usr/bin/unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"],
    ...["/bin/sh", "-c", ENTER, program, ...args],
  ];
}
