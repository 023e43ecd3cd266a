// Keeps what the files of certificates hold in use: looked at every two seconds, because an operator who renews certificates
// copies files and sends no signals. Invariants: files are used together or not at all; what was read once only may be
// half written, and is not judged; what cannot be used is told once, and the old ones stay. docs/SECURITY.md.

import { messageOf } from "../../src/base/errors.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { MetricRegistry } from "../../src/observe/metric.ts";
import type { METRICS } from "../../src/observe/metrics.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import { certificatesOf, endOf, isAtHome } from "../../src/rpc/identity/certificates.ts";
import { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import { canRenewCertificates } from "../../src/rpc/tcp_transport.ts";
import {
  certificateEnds,
  endingSoon,
  judgeTls,
  type ReadTls,
  type TlsSettings,
  type TlsTexts,
  tlsTexts,
} from "../process/tls_files.ts";

const LOOK_MS = 2000;
/** What goes on is told again after so long. */
const REMIND_MS = 24 * 60 * 60 * 1000;

/** Where a watch says what it found. */
export interface WatchOutput {
  readonly metrics: MetricRegistry<typeof METRICS>["live"]["process"];
  readonly logger: Logger;
  /** For what an operator must see at every level. */
  readonly warnings: Logger;
}

/** See the file comment. */
export class CertificateWatch {
  /** What connections use. */
  readonly book: TlsBook;
  readonly #files: TlsSettings;
  readonly #output: WatchOutput;
  #used: ReadTls;
  /** What was judged last, and what the last look found. */
  #judged: string;
  #seen: string;
  #remindedAt = -Infinity;
  #looking: Promise<void> | undefined;
  #stop: (() => void) | undefined;

  private constructor(files: TlsSettings, first: ReadTls, texts: TlsTexts, output: WatchOutput) {
    this.#files = files;
    this.#output = output;
    this.#used = first;
    this.#judged = this.#seen = JSON.stringify(texts);
    this.book = new TlsBook(first.material);
    this.#tell();
  }

  /** Reads the files; `undefined` if none are named. @throws {Error} If one cannot be used. */
  static async open(
    files: TlsSettings,
    output: WatchOutput,
  ): Promise<CertificateWatch | undefined> {
    if (files.tlsCert === "") return undefined;
    const isDemanding = (files.tlsCrl ?? "") !== "" || files.tlsMode === "optional";
    if (isDemanding && !canRenewCertificates()) {
      const runtime = `Deno ${Deno.version.deno}, which this executable was built with`;
      throw new Error(
        `Cannot use --tls-crl and --tls-mode=optional: ${runtime}, is too old for them`,
      );
    }
    const texts = await tlsTexts(files);
    return new CertificateWatch(files, await judgeTls(texts, files), texts, output);
  }

  /** Begins to look. */
  start(): void {
    this.#stop = everyBeat(LOOK_MS, () => {
      this.#looking ??= this.look().finally(() => this.#looking = undefined);
    });
  }

  async stop(): Promise<void> {
    this.#stop?.();
    await this.#looking;
  }

  /** Takes what the files hold now. @returns What is in use, for people. @throws {Error} If it cannot be used. */
  async reload(): Promise<string> {
    await this.#looking;
    const texts = await tlsTexts(this.#files);
    this.#judged = this.#seen = JSON.stringify(texts);
    await this.#take(texts);
    return this.#describe().join("\n");
  }

  /** Looks at the files once. */
  async look(): Promise<void> {
    if (performance.now() - this.#remindedAt >= REMIND_MS) this.#tell();
    let texts: TlsTexts | undefined;
    let found: string;
    let problem: unknown;
    try {
      texts = await tlsTexts(this.#files);
      found = JSON.stringify(texts);
    } catch (error) {
      problem = error;
      found = String(error);
    }
    const isSettled = found === this.#seen;
    this.#seen = found;
    if (found === this.#judged || !isSettled) return;
    this.#judged = found;
    try {
      if (texts === undefined) throw problem;
      await this.#take(texts);
    } catch (error) {
      const text = "Changed certificates were rejected; the old ones stay in use";
      this.#output.warnings.error(text, { reason: messageOf(error) });
    }
  }

  async #take(texts: TlsTexts): Promise<void> {
    if (!canRenewCertificates()) {
      throw new Error(
        `Deno ${Deno.version.deno} cannot reload certificates: restart the server`,
      );
    }
    const next = await judgeTls(texts, this.#files);
    if (!isAtHome(next.material) && isAtHome(this.#used.material)) {
      throw new Error(
        `No CA in ${this.#files.tlsCa} has signed the certificate in ${this.#files.tlsCert}, so ` +
          "other servers would reject it; add the new CA to that file on every server first",
      );
    }
    this.#used = next;
    this.book.update(next.material);
    this.#tell();
    this.#output.logger.info("Certificates loaded", { inUse: this.#describe().join("; ") });
  }

  /** Metrics, and what an operator must do soon. */
  #tell(): void {
    this.#remindedAt = performance.now();
    const { material, nextUpdate, warnings: found } = this.#used;
    const { metrics, warnings } = this.#output;
    const ends = certificateEnds(material);
    for (const [setting, end] of ends) metrics.certificateEnd.child(setting).set(end / 1000);
    if (nextUpdate !== Infinity) metrics.revocationsDue.child().set(nextUpdate / 1000);
    for (const text of [...endingSoon(ends, Date.now()), ...found]) warnings.warn(text);
    if (nextUpdate > Date.now()) return;
    warnings.warn(
      `A CRL in --tls-crl was due for an update by ${dayOf(nextUpdate)}; it still applies, but ` +
        "lacks later revocations",
    );
  }

  #describe(): string[] {
    const { material: { cert, ca, revoked }, nextUpdate } = this.#used;
    const own = certificatesOf(cert).slice(0, 1);
    const authorities = ca === "" ? [] : certificatesOf(ca);
    const lines = [["tls-cert", own], ["tls-ca", authorities]] as const;
    const due = nextUpdate === Infinity ? "" : `, next update by ${dayOf(nextUpdate)}`;
    return [
      ...lines.flatMap(([setting, found]) =>
        found.map((one) =>
          `${setting}: ${one.subject.replaceAll("\n", ", ")}, serial number ${one.serialNumber}, ` +
          `expires ${dayOf(endOf(one))}`
        )
      ),
      ...(revoked === undefined ? [] : [`tls-crl: ${revoked.size} revoked${due}`]),
    ];
  }
}

function dayOf(ms: number): string {
  return new Date(ms).toISOString().slice(0, 10);
}
