// The trace that a request belongs to, as it travels: 16 bytes that name the trace, 8 that name the span of the caller,
// and one of flags. In HTTP the same is the header `traceparent` (W3C Trace Context, level 1). Pure: chance is passed in.
// docs/operate/tracing.md, "Distributed tracing".

import { fromHex, toHex } from "../../base/bytes.ts";

/** Bytes of a context in a frame. */
export const TRACE_BYTES = 25;
const SPAN_AT = 16;
const FLAGS_AT = 24;
/** The caller keeps this trace, so the server that answers should too. */
const SAMPLED = 1;

const TRACEPARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/** Reads a `traceparent`; `undefined` if it is none, which is no error: the request is a trace of its own then. */
export function readTraceparent(text: string): Uint8Array | undefined {
  const match = TRACEPARENT.exec(text.trim());
  if (match === null) return undefined;
  const [, version, trace, span, flags, more] = match;
  // Later versions may have more; this one may not.
  if (version === "ff" || (version === "00" && more !== undefined)) return undefined;
  if (/^0+$/.test(trace!) || /^0+$/.test(span!)) return undefined;
  return fromHex(`${trace}${span}${flags}`);
}

/** A `traceparent` of a context. */
export function traceparentOf(context: Uint8Array): string {
  const hex = toHex(context);
  return `00-${hex.slice(0, 32)}-${hex.slice(32, 48)}-${hex.slice(48, 50)}`;
}

/** A context that begins a trace. @param random 24 random bytes */
export function newTrace(random: Uint8Array, isSampled: boolean): Uint8Array {
  const context = new Uint8Array(TRACE_BYTES);
  context.set(random.subarray(0, FLAGS_AT));
  // All zeros would be no name.
  context[0]! |= 1;
  context[SPAN_AT]! |= 1;
  context[FLAGS_AT] = isSampled ? SAMPLED : 0;
  return context;
}

export function isSampled(context: Uint8Array): boolean {
  return (context[FLAGS_AT]! & SAMPLED) !== 0;
}

/** Name of the trace, as text. */
export function traceIdOf(context: Uint8Array): string {
  return toHex(context.subarray(0, SPAN_AT));
}

/** Name of the span that asked, as text. */
export function spanIdOf(context: Uint8Array): string {
  return toHex(context.subarray(SPAN_AT, FLAGS_AT));
}
