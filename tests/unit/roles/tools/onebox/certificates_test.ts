// The certificates of a secured onebox, read by the runtime's own X.509 parser.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { makeAuthority, makeCertificate } from "../../../../../roles/tools/onebox/certificates.ts";

Deno.test("A server certificate is signed by the CA and names every loopback address", async () => {
  const dir = Deno.makeTempDirSync();
  const read = (path: string) => new X509Certificate(Deno.readFileSync(path));
  const ca = read(await makeAuthority(dir));
  const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
  assert.ok(read(cert).verify(ca.publicKey));
  assert.match(
    read(cert).subjectAltName!,
    /DNS:localhost, IP Address:127.0.0.1, IP Address:((0:){7}|::)1$/,
  );
  assert.equal(Deno.statSync(key).mode! & 0o777, 0o600);
  Deno.removeSync(dir, { recursive: true });
});
