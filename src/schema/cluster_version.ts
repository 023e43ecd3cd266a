// The version that servers and clients report to each other, by which a build refuses peers that are too old.
// docs/internals/meta.md, "Cluster version".

/** The version of this build. A feature that needs the cooperation of other servers raises it. */
export const OWN_VERSION = 6;

/** The oldest version that this build works with. */
export const OLDEST_VERSION = 6;

/** Whether a meta leader has reported a server that is too old. A new leader may report 0 or nothing, which proves nothing. */
export function hasOldServer(clusterVersion: number | undefined): boolean {
  return clusterVersion !== undefined && clusterVersion > 0 && clusterVersion < OLDEST_VERSION;
}

/** The message that refuses a peer. @param subject Such as "The client" */
export function tooOld(subject: string): string {
  return `${subject} runs a build that is no longer supported: upgrade it as ` +
    "docs/operate/development-builds.md describes";
}
