// Tickets of a client: on Deno by the library of the system, on Node.js by the package "kerberos", which an application
// that wants it installs itself. Page: docs/reference/client-behavior.md, "Kerberos".

import { Buffer } from "node:buffer";
import { createRequire } from "node:module";
import { Semaphore } from "../base/async.ts";
import type { TicketSource } from "../rpc/identity/gssapi.ts";
import { type GssOpened, readChoice } from "../rpc/identity/sasl_gssapi.ts";
import { TicketProver } from "../rpc/identity/ticket_login.ts";

/** The part of the package that is used. Texts are base64. */
interface KerberosPackage {
  initializeClient(
    service: string,
    options: { readonly principal?: string; readonly flags: number; readonly mechOID: number },
  ): Promise<{
    readonly contextComplete: boolean;
    step(challenge: string): Promise<string>;
    wrap(offer: string, options: { readonly user: string }): Promise<string>;
    unwrap(sealed: string): Promise<string>;
  }>;
}

/** Replay, sequence, confidentiality, integrity. */
const FLAGS = 4 | 8 | 16 | 32;
const MECHANISM_KRB5 = 9;
function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64");
}

/** Plain bytes, never a Buffer. */
function fromBase64(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "base64"));
}

/** It answers an offer of security layers, and looks for eight bytes. */
const NO_OFFER = toBase64(new Uint8Array(8));

async function openByPackage({ service, keytab, principal }: TicketSource): Promise<GssOpened> {
  if (keytab !== undefined) {
    throw new Error(
      "On Node.js, set the keytab in the environment: KRB5_CLIENT_KTNAME=FILE:PATH, and " +
        "KRB5CCNAME=MEMORY:",
    );
  }
  let kerberos: KerberosPackage;
  try {
    kerberos = createRequire(import.meta.url)("kerberos") as KerberosPackage;
  } catch (error) {
    throw new Error('On Node.js, Kerberos requires the package "kerberos": npm install kerberos', {
      cause: error,
    });
  }
  const named = principal === undefined ? {} : { principal };
  const options = { ...named, flags: FLAGS, mechOID: MECHANISM_KRB5 };
  const context = await kerberos.initializeClient(service.replace("/", "@"), options);
  const token = fromBase64(await context.step(""));
  if (!context.contextComplete) throw new Error("The Kerberos context needs more than one token");
  return {
    token,
    seal: async (user) => fromBase64(await context.wrap(NO_OFFER, { user })),
    unseal: async (sealed) => readChoice(fromBase64(await context.unwrap(toBase64(sealed)))),
    // The package gives its memory back when the context is not referenced any more.
    close: () => {},
  };
}

/** On Node.js, all clients share one ticket cache, which a login with a keytab may empty and refill. */
const cacheLock = new Semaphore(1);

/** Shows the tickets of a source to every server. */
export function ticketProver(source: TicketSource): TicketProver {
  return new TicketProver(async () => {
    if (!("Deno" in globalThis)) return await cacheLock.run(() => openByPackage(source));
    const { openContext } = await import("../rpc/identity/gssapi.ts");
    return await openContext(source);
  });
}
