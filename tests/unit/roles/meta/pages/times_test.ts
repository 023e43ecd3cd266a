// Times that are typed into the dashboard, and times in the messages that it shows.

import assert from "node:assert/strict";
import {
  timeText,
  typedTime,
  withLocalTimes,
} from "../../../../../roles/meta/pages/dashboard/pages/times.js";

Deno.test("a time that is shown is accepted as the same instant", () => {
  const ms = Date.UTC(2030, 0, 31, 17, 5, 9);
  assert.equal(typedTime(timeText(ms)), "2030-01-31T17:05:09.000Z");
  for (const text of ["now", "2030-01-31 17:05 +01:00", "2030-01-31T17:05:09Z"]) {
    assert.equal(typedTime(text), text);
  }
});

Deno.test("a time that the server would read in its own zone is refused", () => {
  assert.throws(() => typedTime("Jan 31 2030 17:05"), /Write the time as/);
  assert.throws(() => typedTime("2030-02-30 12:00"), /does not exist/);
});

Deno.test("times in a message become local, except in quoted data", () => {
  const local = timeText(Date.UTC(2030, 0, 31, 17, 5, 9));
  const quoted = '"2030-01-31 17:05:09Z"';
  assert.equal(
    withLocalTimes(`${quoted} as of 2030-01-31 17:05:09 UTC`),
    `${quoted} as of ${local}`,
  );
});
