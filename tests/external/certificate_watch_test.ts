// Files of certificates that change under a running server: what is taken, what is not, and what is said about it.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import type { TlsFiles } from "../../roles/process/tls_files.ts";
import { CertificateWatch } from "../../roles/server/certificate_watch.ts";
import { loggerOf } from "../../src/observe/logger.ts";
import { openMetrics } from "../../src/observe/metrics.ts";
import { certificatesOf } from "../../src/rpc/identity/certificates.ts";
import { revoke } from "../support/revocation_list.ts";
import { needs } from "../support/requirements.ts";

interface Setting {
  readonly dir: string;
  readonly files: Required<TlsFiles>;
  readonly watch: CertificateWatch;
  /** Warnings and errors since the last call. */
  said(): string;
  /** Number of the certificate in use. */
  used(): string;
  metric(name: string): Promise<number>;
  /** Two looks: what was seen once only may be half written. */
  look(): Promise<void>;
  /** Makes another certificate of the same authority. @returns Its files, elsewhere. */
  renewed(authority?: string): Promise<{ cert: string; key: string }>;
}

async function withWatch(story: (setting: Setting) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "certificates-" });
  try {
    const tlsCa = await makeAuthority(dir);
    const { cert: tlsCert, key: tlsKey } = await makeCertificate(dir, "pegasus-server", true);
    const tlsCrl = `${dir}/crl.pem`;
    await revoke(dir, []);
    const files = { tlsCert, tlsKey, tlsCa, tlsCrl };
    const lines: string[] = [];
    const logger = loggerOf((level, message, details) => {
      if (level !== "info") lines.push(`${level} ${message} ${details?.["reason"] ?? ""}`);
    });
    const metrics = openMetrics();
    const output = { metrics: metrics.live.process, logger, warnings: logger };
    const watch = await CertificateWatch.open(files, output);
    await story({
      dir,
      files,
      watch: watch!,
      said: () => lines.splice(0).join("\n"),
      used: () => certificatesOf(watch!.book.material.cert)[0]!.serialNumber,
      metric: async (name) => {
        const line = (await metrics.text()).split("\n").find((text) => text.startsWith(name));
        return Number(line?.split(" ").at(-1));
      },
      look: async () => {
        await watch!.look();
        await watch!.look();
      },
      renewed: async (authority = dir) => {
        const { cert, key } = await makeCertificate(authority, "renewed", true);
        return { cert: Deno.readTextFileSync(cert), key: Deno.readTextFileSync(key) };
      },
    });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test(
  "certificates are taken when all their files are there, and complained about once",
  needs("openssl"),
  async () => {
    await withWatch(async ({ files, watch, said, used, look, renewed }) => {
      const before = used();
      await look();
      assert.deepEqual([used(), said()], [before, ""]);
      const next = await renewed();
      Deno.writeTextFileSync(files.tlsCert, next.cert);
      await watch.look();
      assert.equal(said(), "", "the key may be on its way");
      await look();
      await look();
      const complaint = said();
      assert.match(
        complaint,
        /^error Changed certificates were rejected; the old ones stay in use .*key does not match/,
      );
      assert.equal(complaint.split("\n").length, 1);
      assert.equal(used(), before);
      Deno.writeTextFileSync(files.tlsKey, next.key);
      await watch.look();
      assert.equal(used(), before, "seen once only");
      await watch.look();
      assert.notEqual(used(), before);
      assert.equal(said(), "");
    });
  },
);

Deno.test(
  "a file that is cut off, empty or gone leaves the old certificates in use",
  needs("openssl"),
  async () => {
    await withWatch(async ({ files, said, used, look, renewed }) => {
      const before = used();
      const ca = Deno.readTextFileSync(files.tlsCa);
      const spoil = async (path: string, text: string | undefined, reason: RegExp) => {
        const whole = Deno.readTextFileSync(path);
        if (text === undefined) Deno.removeSync(path);
        else Deno.writeTextFileSync(path, text);
        await look();
        assert.match(said(), reason);
        assert.equal(used(), before);
        Deno.writeTextFileSync(path, whole);
        await look();
        assert.equal(said(), "");
      };
      await spoil(files.tlsCa, ca + ca.slice(0, 200), /a certificate is truncated/);
      await spoil(files.tlsCert, "", /holds no certificate/);
      await spoil(files.tlsKey, undefined, /Cannot read the file ".*\.key" of --tls-key/);
      await spoil(files.tlsCrl, "-----BEGIN X509 CRL-----\nAAAA", /a CRL is truncated/);
      // It would work here, and no other server would talk to this one.
      const other = `${files.tlsCa}.other`;
      await makeAuthority(other);
      const foreign = await renewed(other);
      Deno.writeTextFileSync(files.tlsCert, foreign.cert);
      Deno.writeTextFileSync(files.tlsKey, foreign.key);
      await look();
      assert.match(said(), /other servers would reject it; add the new CA/);
      assert.equal(used(), before);
      Deno.writeTextFileSync(files.tlsCa, ca + Deno.readTextFileSync(`${other}/ca.pem`));
      await look();
      assert.notEqual(used(), before);
    });
  },
);

Deno.test(
  "ends of certificates and lists are told by metrics and warnings that follow them",
  needs("openssl"),
  async () => {
    await withWatch(async ({ dir, files, watch, said, metric, look }) => {
      const due = "pegasus_revocation_list_next_update_timestamp_seconds";
      const first = await metric(due);
      assert.ok(first > Date.now() / 1000, `${first}`);
      const list = await revoke(dir, [files.tlsCert], 1);
      await new Promise((resolve) => setTimeout(resolve, 1100));
      await look();
      assert.match(said(), /CRL in --tls-crl was due for an update by \d{4}-.* it still applies/);
      assert.equal(watch.book.material.revoked?.size, 1);
      assert.ok(await metric(due) < first);
      assert.match(await watch.reload(), /tls-crl: 1 revoked, next update by/);
      // A list with another's signature.
      await makeAuthority(`${dir}/other`);
      Deno.writeTextFileSync(files.tlsCrl, await revoke(`${dir}/other`, []));
      await look();
      assert.match(said(), /was not signed by it/);
      assert.equal(watch.book.material.revoked?.size, 1);
      await assert.rejects(watch.reload(), /was not signed by it/);
      Deno.writeTextFileSync(files.tlsCrl, list);
      await watch.reload();
    });
  },
);
