// One cluster of each release serves two checks. Its directories are copied in the state that a crash of all servers
// would leave. The running cluster is then upgraded (upgrade/rolling.ts), and this version opens the copies
// (upgrade/old_data.ts).

import { cpSync } from "node:fs";
import { RELEASES, releasesMissing, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { IS_SOAK } from "../support/soak.ts";
import { waitFor } from "../support/wait.ts";
import { checkOldData, openOldData, writeOldData } from "./upgrade/old_data.ts";
import { upgrade } from "./upgrade/rolling.ts";

/** The releases from which a rolling upgrade starts. */
const UPGRADED = IS_SOAK ? RELEASES : [RELEASES[0], ...RELEASES.slice(-2)];

async function isStopped({ pid }) {
  const { stdout } = await new Deno.Command("ps", { args: ["-o", "stat=", "-p", `${pid}`] })
    .output();
  return new TextDecoder().decode(stdout).trim().startsWith("T");
}

/** Copies the directories of the paused servers, runs `story`, and puts the copies back. */
async function withCrashedCopies(servers, story) {
  for (const { pid } of servers) Deno.kill(pid, "SIGSTOP");
  try {
    for (const server of servers) await waitFor("the server to pause", () => isStopped(server));
    for (const { dataDir } of servers) cpSync(dataDir, `${dataDir}.crashed`, { recursive: true });
  } finally {
    for (const { pid } of servers) Deno.kill(pid, "SIGCONT");
  }
  await story();
  await Promise.all(servers.map((server) => server.kill()));
  for (const { dataDir } of servers) {
    Deno.renameSync(dataDir, `${dataDir}.upgraded`);
    Deno.renameSync(`${dataDir}.crashed`, dataDir);
  }
}

async function checkRelease(release, dir, old) {
  const isOldest = release === RELEASES[0];
  const meta = new Server("meta", "m1", dir);
  const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
  const servers = [...replicas, meta];
  try {
    await meta.start(old, []);
    const flags = [`--meta=${meta.address}`, "--sweep-rows-per-second=0"];
    await Promise.all(replicas.map((replica) => replica.start(old, flags)));
    await writeOldData(meta, replicas);
    if (UPGRADED.includes(release)) {
      await withCrashedCopies(servers, async () => {
        await upgrade(meta, replicas, !isOldest);
        await checkOldData(meta);
      });
    } else {
      await Promise.all(servers.map((server) => server.kill()));
    }
    await openOldData(meta, replicas, old, isOldest);
  } finally {
    await Promise.all(servers.map((server) => server.kill()));
  }
}

for (const release of RELEASES) {
  const rolling = UPGRADED.includes(release) ? ", and its cluster is upgraded under load" : "";
  Deno.test(
    `The data of release ${release.slice(0, 8)} opens whole after a crash${rolling}`,
    needs("git", "ps", releasesMissing),
    () => withPrevious((dir, old) => checkRelease(release, dir, old), release),
  );
}
