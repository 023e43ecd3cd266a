// Values that compress as an application's JSON documents do.

import { utf8 } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";

const STATES = ["ordered", "packed", "shipped", "returned"];
/** A prime, so that the rows of one block differ. */
const DOCUMENTS = 10_007;

/** Yields orders of exactly so many bytes. */
export function jsonValues(bytes: number): { next(): Uint8Array } {
  const random = new Prng("documents");
  const documents = Array.from({ length: DOCUMENTS }, () => {
    const order = { customer: `customer${random.below(1e9)}`, items: [] };
    while (JSON.stringify(order).length <= bytes) {
      const [sku, cents] = [random.below(1e9).toString(36), random.below(100_000)];
      order.items.push({ sku, cents, quantity: random.below(9), state: STATES[random.below(4)] });
    }
    order.items.pop();
    return utf8(JSON.stringify(order).padEnd(bytes));
  });
  let count = 0;
  return { next: () => documents[count++ % DOCUMENTS] };
}
