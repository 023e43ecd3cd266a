// Who needs the log of a partition, as a member hears it.

import assert from "node:assert/strict";
import { heardHolds, holdsMark, type LogHold, withHold } from "../../../src/schema/log_hold.ts";

const hold = (name: string, from: number, bytesMax = 9): LogHold => ({ name, from, bytesMax });

Deno.test("withHold() never moves a place back", () => {
  const one = withHold([], hold("a", 5));
  assert.deepEqual(withHold(one, hold("a", 3, 7)), [hold("a", 5, 7)]);
  assert.equal(withHold(one, hold("a", 3)), one);
  assert.deepEqual(withHold(one, hold("b", 3)), [hold("a", 5), hold("b", 3)]);
});

Deno.test("heardHolds() takes the names of the primary, and the later of both places", () => {
  const own = [hold("a", 5), hold("gone", 1)];
  assert.deepEqual(heardHolds(own, [hold("a", 3), hold("new", 2)], 0), [
    hold("a", 5),
    hold("new", 2),
  ]);
});

Deno.test("A hold that begins again under its name is another one, also at an earlier place", () => {
  const [former, next] = [{ ...hold("a", 5), id: 1 }, { ...hold("a", 2), id: 2 }];
  assert.deepEqual(withHold([former], next), [next]);
  assert.deepEqual(heardHolds([former], [next], 0), [next]);
  assert.notEqual(holdsMark([former]), holdsMark([next]));
  assert.equal(holdsMark([former]), holdsMark([{ ...former, from: 9 }]));
  assert.equal(holdsMark([former, hold("b", 1)]), holdsMark([hold("b", 1), former]));
});
