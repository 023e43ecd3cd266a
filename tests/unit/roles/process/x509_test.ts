// What issued certificates may be used for, as the runtime's own X.509 parser reads them.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { issue } from "../../../../roles/process/x509.ts";

const SERVER_AUTH = "06082b06010505070301";
const CLIENT_AUTH = "06082b06010505070302";

Deno.test("only a CA can sign certificates, and only a server's certificate is valid for serving", async () => {
  const ca = await issue({ commonName: "ca", kind: "ca", days: 2 });
  const uses = ({ cert }) => {
    const parsed = new X509Certificate(cert);
    const der = parsed.raw.toString("hex");
    return { ca: parsed.ca, server: der.includes(SERVER_AUTH), client: der.includes(CLIENT_AUTH) };
  };
  const leaf = async (kind) => uses(await issue({ commonName: "leaf", kind, days: 1 }, ca));
  assert.deepEqual(uses(ca), { ca: true, server: false, client: false });
  assert.deepEqual(await leaf("server"), { ca: false, server: true, client: true });
  assert.deepEqual(await leaf("user"), { ca: false, server: false, client: true });
});
