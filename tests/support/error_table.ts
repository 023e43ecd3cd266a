// Lists all error codes in their numeric order.

import { adviceOf, Err, errorMeaning } from "../../src/base/errors.ts";

export function errorTable() {
  return Object.entries(Err).map(([name, code]) => ({
    name,
    code,
    advice: adviceOf(code),
    meaning: errorMeaning(code),
  })).sort((a, b) => a.code - b.code);
}
