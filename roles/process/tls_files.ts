// The files of certificates, read and judged as a whole: what they hold is used together or not at all.
// docs/operate/security/tls.md, "Renewing certificates".

import {
  certificatesOf,
  endOf,
  type TlsMaterial,
  tlsProblem,
} from "../../src/rpc/identity/certificates.ts";
import { fileProblem } from "./file_problem.ts";
import { readRevocations } from "./revocations.ts";
import { lenientTextOf } from "./saved_text.ts";

/** Names of files; "" = none. */
export interface TlsFiles {
  readonly tlsCert: string;
  readonly tlsKey: string;
  readonly tlsCa: string;
  /** Lists of revoked certificates. */
  readonly tlsCrl?: string;
}

/** Files, and how what they hold is used. */
export interface TlsSettings extends TlsFiles {
  /** `optional`: see `TlsMaterial`. */
  readonly tlsMode?: "required" | "optional";
}

/** What the files hold; "" = there is none. */
export type TlsTexts = Readonly<Record<keyof TlsFiles, string>>;

/** What follows from them. */
export interface ReadTls {
  readonly material: TlsMaterial;
  /** When a newer list of revoked certificates is due, Unix ms; Infinity = never. */
  readonly nextUpdate: number;
  /** What an operator should know, one text per finding. */
  readonly warnings: readonly string[];
}

/** Certificates are warned about from so long before their end, as docs/deploy/alerts.yaml does. */
const RENEW_MS = 30 * 24 * 60 * 60 * 1000;

const PARTS = [
  { name: "tlsCert", setting: "tls-cert", what: "certificate" },
  { name: "tlsKey", setting: "tls-key", what: "key" },
  { name: "tlsCa", setting: "tls-ca", what: "certificate" },
  { name: "tlsCrl", setting: "tls-crl", what: "list of revoked certificates" },
] as const;

/** Reads the files. @throws {Error} If one cannot be read, or is of another kind. */
export async function tlsTexts(files: TlsFiles): Promise<TlsTexts> {
  const texts: Record<keyof TlsFiles, string> = { tlsCert: "", tlsKey: "", tlsCa: "", tlsCrl: "" };
  for (const { name, setting, what } of PARTS) {
    const path = files[name] ?? "";
    if (path === "") continue;
    texts[name] = await Deno.readFile(path).then(lenientTextOf, (error) => {
      throw fileProblem("read", `the file "${path}" of --${setting}`, error);
    });
    if (texts[name].includes("-----BEGIN ")) continue;
    throw new Error(
      `Cannot use the file "${path}" of --${setting}: it holds no ${what} as PEM text`,
    );
  }
  return texts;
}

/** Judges what was read. @throws {Error} If it cannot be used together. */
export async function judgeTls(texts: TlsTexts, files: TlsSettings): Promise<ReadTls> {
  const { tlsCert: cert, tlsKey: key, tlsCa: ca, tlsCrl } = texts;
  const problem = tlsProblem({ cert, key, ca }, Date.now());
  if (problem !== undefined) {
    const names = [files.tlsCert, files.tlsKey, files.tlsCa].filter((name) => name !== "");
    throw new Error(`Cannot use the certificates in ${names.join(", ")}: ${problem}`);
  }
  const mode = files.tlsMode === "optional" ? { isOptional: true } : {};
  if (tlsCrl === "") {
    return { material: { cert, key, ca, ...mode }, nextUpdate: Infinity, warnings: [] };
  }
  const lists = await readRevocations(tlsCrl, ca).catch((error: Error) => {
    throw new Error(`Cannot use the file "${files.tlsCrl}" of --tls-crl: ${error.message}`);
  });
  const warnings = lists.strangers.map((name) =>
    `The CRL of "${name}" in --tls-crl is ignored: no CA with that name is in --tls-ca`
  );
  const material = { cert, key, ca, ...mode, revoked: lists.keys };
  return { material, nextUpdate: lists.nextUpdate, warnings };
}

/** Reads certificates once; `undefined` without any. @throws {Error} If a file cannot be used. */
export async function readTls(files: TlsFiles): Promise<TlsMaterial | undefined> {
  if (files.tlsCert === "" && files.tlsCa === "") return undefined;
  return (await judgeTls(await tlsTexts(files), files)).material;
}

/** When certificates end: Unix ms by the setting that names their file. */
export type CertificateEnds = readonly (readonly [setting: string, end: number])[];

/** The first expiry in each file. An expired intermediate CA in `tls-cert` invalidates the whole chain. */
export function certificateEnds({ cert, ca }: TlsMaterial): CertificateEnds {
  const texts = [["tls-cert", cert], ["tls-ca", ca]] as const;
  return texts.filter(([, text]) => text !== "")
    .map(([setting, text]) => [setting, Math.min(...certificatesOf(text).map(endOf))]);
}

/** A warning for each certificate that ends within 30 days. @param now Unix ms. */
export function endingSoon(ends: CertificateEnds, now: number): string[] {
  return ends.filter(([, end]) => end - now < RENEW_MS).map(([setting, end]) =>
    `The certificate of --${setting} expires on ${new Date(end).toISOString().slice(0, 10)}, ` +
    "after which no client or server can connect: renew it (docs/operate/security/tls.md, " +
    '"Renewing certificates")'
  );
}
