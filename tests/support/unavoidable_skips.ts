// The reasons for skipped tests that remain after `.ci/run --install-only`. With `--no-skips`, any other reason fails the
// run. They have a file of their own, so that the runner loads no addon.

export const UNAVOIDABLE_SKIPS = {
  /** A process loads one addon. `.ci/run` runs these tests on the published one. */
  publishedAddon:
    "The published addon's workarounds are tested with PEGASUS_ENGINE_ADDON=published",
  /** Neither Debian nor conda-forge has Apache Pegasus. */
  apachePegasus:
    "No Apache Pegasus cluster is named. Set APACHE_PEGASUS_META, APACHE_PEGASUS_TARGET, APACHE_PEGASUS_CRASH",
  /** Neither Debian nor conda-forge has Dramatiq. */
  dramatiq: "Dramatiq is not installed. Put a checkout of it on PYTHONPATH",
} as const;
