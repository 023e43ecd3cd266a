// Values in the fields of the dashboard: bytes that were not edited stay.

import assert from "node:assert/strict";
import fc from "fast-check";
import {
  editedValue,
  editorForm,
  FORMS,
  isEditable,
  valueText,
} from "../../../../../roles/meta/pages/dashboard/pages/value_text.js";

/** What a field of a page makes of a text. */
const inField = (text: string) => text.replace(/\r\n?/g, "\n");

Deno.test("an edit in an editable form changes nothing else", () => {
  const piece = fc.constantFrom("a", " ", "\r", "\n", "\r\n", "\0", "\\", "€", "\ufeff");
  fc.assert(fc.property(fc.array(piece), (pieces) => {
    const value = `1${pieces.join("")}`;
    for (const form of ["text", "hex"].filter((one) => isEditable(value, one))) {
      const typed = inField(valueText(value, form)).replace("1", "7");
      assert.equal(editedValue(typed, form, value), value.replace("1", "7"));
    }
  }));
});

Deno.test("a form that would change other bytes is read-only", () => {
  const editable = (value) => FORMS.map(([form]) => form).filter((form) => isEditable(value, form));
  assert.deepEqual(editable({ base64: "3q2+7wA=" }), ["hex"]);
  assert.deepEqual(editable("a\r\nb\n"), ["hex"]);
  assert.deepEqual(editable('{"a":1}'), ["text", "hex"]);
  assert.deepEqual(editable('{\n  "a": 1\n}'), ["text", "json", "hex"]);
  assert.deepEqual(['{"a":1}', '{\n  "a": 1\n}'].map(editorForm), ["text", "json"]);
});
