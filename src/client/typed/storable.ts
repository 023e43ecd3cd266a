// Checks a value before the "json" or "msgpack" codec stores it. Serializers silently change what their format cannot
// represent, so they receive only a checked copy. docs/develop/client-typescript.md, "Typed tables", lists the few
// conversions that are allowed.

import { typeName } from "../failures.ts";

/** What a format can represent, beyond `null`, booleans, arrays and objects. */
export interface ValueFormat {
  readonly name: string;
  /** Whether the format represents this value, which is not a container, exactly. */
  isScalar(value: unknown): boolean;
  /** Whether a `Map` with string keys is stored like an object. */
  readonly acceptsMap: boolean;
  /** Builds what the serializer writes as an object with these fields. */
  toObject(fields: [string, unknown][]): unknown;
}

/** The maximum depth of arrays and objects. It also stops a circular value. */
export const VALUE_DEPTH_MAX = 1000;

/** The number of path segments that an error message shows. */
const SHOWN_DEPTH_MAX = 8;

/**
 * Returns a copy of a value that the format's serializer writes exactly.
 *
 * @throws {TypeError} If a part of the value would not be read back. The message has the path of that part.
 */
export function toStorable(value: unknown, format: ValueFormat): unknown {
  const path: (string | number)[] = [];

  function refuse(what: string): never {
    const shown = path.slice(0, SHOWN_DEPTH_MAX).map((step) => `[${JSON.stringify(step)}]`);
    const where = path.length === 0 ? "" : ` at ${shown.join("")}`;
    throw new TypeError(`${format.name} cannot represent ${what}${where}`);
  }

  function copyChild(step: string | number, child: unknown): unknown {
    if (path.push(step) > VALUE_DEPTH_MAX) {
      refuse(`a value that is circular or more than ${VALUE_DEPTH_MAX} levels deep`);
    }
    const copied = copy(hasConversion(child, format) ? child.toJSON(String(step)) : child);
    path.pop();
    return copied;
  }

  function copyFields(fields: [unknown, unknown][]): unknown {
    const copied: [string, unknown][] = [];
    for (const [key, child] of fields) {
      if (typeof key !== "string" || !format.isScalar(key)) refuse(`${describe(key)} as a key`);
      // A missing field also reads as undefined.
      if (child !== undefined) copied.push([key, copyChild(key, child)]);
    }
    return format.toObject(copied);
  }

  function copy(part: unknown): unknown {
    if (part === null || typeof part === "boolean" || format.isScalar(part)) return part;
    const type = typeName(part);
    if (type === "Map" && format.acceptsMap) return copyFields([...part as Map<unknown, unknown>]);
    if (type !== "object" && type !== "Array") refuse(describe(part));
    const object = part as Record<PropertyKey, unknown>;
    const isEnumerable = (key: symbol) => Object.prototype.propertyIsEnumerable.call(object, key);
    if (Object.getOwnPropertySymbols(object).some(isEnumerable)) refuse("a symbol as a key");
    if (Array.isArray(part)) {
      if (Object.keys(part).length !== part.length) refuse("an array with holes or named fields");
      return Array.from(part, (child, index) => copyChild(index, child));
    }
    const fields = Object.entries(object);
    if (fields.length === 0 && isClassInstance(object)) refuse("an object without public fields");
    return copyFields(fields);
  }

  return copy(hasConversion(value, format) ? value.toJSON("") : value);
}

/** Whether the value chooses its own representation. The `toJSON` of a Buffer and of an invalid date lose the value. */
function hasConversion(
  value: unknown,
  format: ValueFormat,
): value is { toJSON(key: string): unknown } {
  return typeof (value as { toJSON?: unknown } | undefined)?.toJSON === "function" &&
    !format.isScalar(value) && !ArrayBuffer.isView(value) && !isInvalidDate(value);
}

function isInvalidDate(value: unknown): boolean {
  return typeName(value) === "Date" && Number.isNaN((value as Date).getTime());
}

/** Compares no prototype with `Object.prototype`, because test runners load programs in another realm. */
function isClassInstance(object: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(object);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

function describe(value: unknown): string {
  if (value === undefined || value === null) return String(value);
  if (typeof value === "number" || typeof value === "bigint") return `the ${typeof value} ${value}`;
  if (typeof value === "string") return "a string with a lone surrogate";
  return isInvalidDate(value) ? "an invalid Date" : `a value of type ${typeName(value)}`;
}
