// The one reason to skip a test that a fully equipped machine has. It is a file of its own, so that the runner loads no addon.

export const OTHER_ADDON =
  "The published addon's workarounds are tested with PEGASUS_ENGINE_ADDON=published";
