// The embedded store as a meta server opens it.

import assert from "node:assert/strict";
import { openCoordinator } from "../../../../roles/meta/meta_store.ts";
import { defaultSettings } from "../../../support/default_settings.ts";

Deno.test("Meta's store, which holds password verifiers, is closed to other users, an older one too", async () => {
  const dataDir = Deno.makeTempDirSync({ prefix: "meta-store-" });
  const settings = defaultSettings();
  const metaServer = { ...settings.metaServer, coordinator: "embedded", dataDir };
  const open = async () => (await openCoordinator({ ...settings, metaServer }, () => {})).close();
  const mode = () => Deno.statSync(`${dataDir}/store.log`).mode! & 0o777;
  try {
    await open();
    assert.equal(mode(), 0o600);
    Deno.chmodSync(`${dataDir}/store.log`, 0o644);
    await open();
    assert.equal(mode(), 0o600);
  } finally {
    Deno.removeSync(dataDir, { recursive: true });
  }
});
