// A release that writes an archive: its checkout, its features and its own modules.

import { execFileSync, spawnSync } from "node:child_process";
import { checkOut, ROOT } from "../../support/previous_version.ts";
import { cached } from "../../support/run_cache.ts";

/** The first release with each feature that stores something. */
const FIRST_RELEASE = {
  backups: "f7ebad0e",
  bulkLoads: "f7ebad0e",
  compactionRules: "f7ebad0e",
  movedDirectories: "f7ebad0e",
  redis: "f7ebad0e",
  roles: "f7ebad0e",
  splits: "f7ebad0e",
  subscriptions: "f7ebad0e",
  consumerGroups: "ed72639b",
  transactions: "ed72639b",
  codecs: "927bf662",
  storedSettings: "927bf662",
  databases: "aee07ef4",
  fieldTtls: "aee07ef4",
  largeValues: "aee07ef4",
  multiKeyLocks: "aee07ef4",
  compactEncodings: "6052a369",
  metadataBackups: "6052a369",
  builtEngine: "a939d8bf",
  setIndexes: "a939d8bf",
  storedRows: "a939d8bf",
  installedRestores: "7c4cab32",
  sessionExpiry: "7c4cab32",
  purgedTables: "60908491",
};

export class Release {
  /** The short commit hash. */
  readonly name: string;

  constructor(readonly commit: string, readonly dir: string) {
    this.name = commit.slice(0, 8);
  }

  static async checkOut(revision: string): Promise<Release> {
    const commit = execFileSync("git", ["rev-parse", revision], { cwd: ROOT }).toString().trim();
    return new Release(commit, await cached(commit, (dir) => checkOut(commit, dir)));
  }

  has(feature: keyof typeof FIRST_RELEASE): boolean {
    const args = ["merge-base", "--is-ancestor", FIRST_RELEASE[feature], this.commit];
    const { status, stderr } = spawnSync("git", args, { cwd: ROOT });
    if (status !== 0 && status !== 1) throw new Error(`${feature}: ${stderr}`);
    return status === 0;
  }

  /** Returns an export of the release by its name, because modules move between releases. */
  async exported(name: string) {
    const pattern = `^export (const|class|function) ${name}\\b`;
    const found = execFileSync("git", ["grep", "-lE", pattern, this.commit, "--", "src"], {
      cwd: ROOT,
    });
    const path = found.toString().split("\n")[0]!.split(":")[1];
    return (await import(`${this.dir}/${path}`))[name];
  }
}
