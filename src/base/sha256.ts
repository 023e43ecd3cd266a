// SHA-256 for pure code, which may not import the runtime's modules.

import { createHash } from "node:crypto";

/** Returns the 32 bytes of the digest. */
export function sha256(bytes: Uint8Array): Uint8Array {
  return createHash("sha256").update(bytes).digest();
}
