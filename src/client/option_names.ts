// The options a call takes, by name. An option that a call does not know would be left out without a word: a range whose
// end is misspelt is the whole hash key, a misspelt life is an endless one. The compiler sees that in some places only,
// and never in JavaScript. Invariant: an unknown name is refused before anything is sent.

import { Err, StoreError } from "../base/errors.ts";

/** All names of an object of options: the compiler asks for each of them. */
export type NamesOf<T> = { readonly [Name in keyof T]-?: true };

/**
 * Refuses what is no object of options, and options of other names. A call without options does not need it; one option
 * costs about 10 ns (tests/bench/client_bench.ts).
 *
 * @param call Name of the call, or of the part of it that the options are for.
 * @param options Nothing counts as no options.
 * @throws {StoreError} INVALID_ARGUMENT that names the option
 */
export function checkOptions(
  call: string,
  options: object | null | undefined,
  names: Readonly<Record<string, true>>,
): void {
  if (options === undefined || options === null) return;
  let isEmpty = true;
  if (typeof options === "object") {
    for (const name in options) {
      if (names[name] !== true) throw unknownOption(call, options, names, name);
      isEmpty = false;
    }
  }
  // A set or a promise has no names to find fault with.
  if (isEmpty && Object.prototype.toString.call(options) !== "[object Object]") {
    throw noOptions(call, options, names);
  }
}

/** The same where there must be some. @throws {StoreError} INVALID_ARGUMENT */
export function needOptions(
  call: string,
  options: object,
  names: Readonly<Record<string, true>>,
): void {
  if (options === undefined || options === null) throw noOptions(call, options, names);
  checkOptions(call, options, names);
}

function unknownOption(
  call: string,
  options: object,
  names: Readonly<Record<string, true>>,
  name: string,
): StoreError {
  if (Array.isArray(options) || ArrayBuffer.isView(options)) return noOptions(call, options, names);
  const known = Object.keys(names).join(", ");
  return new StoreError(Err.INVALID_ARGUMENT, `${call} has no option "${name}", only ${known}`, {
    argument: name,
  });
}

function noOptions(
  call: string,
  given: unknown,
  names: Readonly<Record<string, true>>,
): StoreError {
  const kind = Object.prototype.toString.call(given).slice("[object ".length, -1);
  const known = Object.keys(names).join(", ");
  return new StoreError(
    Err.INVALID_ARGUMENT,
    `${call} expects its options in an object, { ${known} }, and got a value of type ${kind}`,
    { argument: "options" },
  );
}
