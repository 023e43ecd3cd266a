// Keys and values as people read and type them: text, JSON or hexadecimal. In keys a byte that is no text stands as
// \xHH, as in the shell. What an operation gives as bytes is text, or {"base64": ...}.

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Bytes of an operation's answer. */
export function toBytes(value) {
  if (typeof value === "string") return new TextEncoder().encode(value);
  return Uint8Array.from(atob(value.base64), (char) => char.charCodeAt(0));
}

/** Bytes as an operation takes them. */
function fromBytes(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    let binary = "";
    for (const byte of bytes) binary += String.fromCharCode(byte);
    return { base64: btoa(binary) };
  }
}

function hexByte(byte) {
  return byte.toString(16).padStart(2, "0");
}

/** Characters that cannot be seen, or that change what stands beside them. */
const UNSEEN = /[\p{Cc}\p{Cf}\p{Co}\p{Cn}\p{Zl}\p{Zp}\\]/gu;

/** A key in one line, as it can be typed. */
export function keyText(value) {
  if (typeof value !== "string") {
    return [...toBytes(value)].map((byte) =>
      byte >= 32 && byte < 127 && byte !== 92 ? String.fromCharCode(byte) : `\\x${hexByte(byte)}`
    ).join("");
  }
  return value.replace(
    UNSEEN,
    (char) =>
      char === "\\"
        ? "\\\\"
        : [...new TextEncoder().encode(char)].map((b) => `\\x${hexByte(b)}`).join(""),
  );
}

/** The bytes of a typed key. Throws where an escape is not one. */
export function typedKey(text) {
  const bytes = [];
  const pieces = text.matchAll(/\\x([\da-f]{2})|\\\\|\\|[^\\]+/gi);
  for (const [piece, hex] of pieces) {
    if (hex !== undefined) bytes.push(parseInt(hex, 16));
    else if (piece === "\\") throw new Error("Type a backslash as \\\\ and a byte as \\x0f");
    else bytes.push(...new TextEncoder().encode(piece === "\\\\" ? "\\" : piece));
  }
  return fromBytes(Uint8Array.from(bytes));
}

export const FORMS = [["text", "text"], ["json", "JSON"], ["hex", "hex"]];

/** The form that says most of a value. */
export function bestForm(value) {
  if (typeof value !== "string") return "hex";
  return /^\s*[[{]/.test(value) && parsed(value) !== undefined ? "json" : "text";
}

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Numbers that JavaScript cannot hold would change when they are laid out anew. */
function layOut(text) {
  const value = parsed(text);
  if (value === undefined) return text;
  const laid = JSON.stringify(value, null, 2);
  const plain = (json) =>
    json.replace(/"(?:[^"\\]|\\.)*"|\s+/g, (one) => one[0] === '"' ? one : "");
  return plain(laid) === plain(text) ? laid : text;
}

/** A value in a form. As text, binary data has escapes. */
export function valueText(value, form) {
  if (form === "hex") {
    return [...toBytes(value)].map(hexByte).join(" ").replace(/((?:.. ){15}..) /g, "$1\n");
  }
  if (typeof value !== "string") return keyText(value);
  return form === "json" ? layOut(value) : value;
}

/**
 * The value that the text of a field stands for. A field turns every line end into "\n", so those of the value `before`
 * are restored. Throws if the text is not in the form.
 */
export function editedValue(text, form, before) {
  if (form === "json" && parsed(text) === undefined) throw new Error("The value is not valid JSON");
  if (form !== "hex") return text.replaceAll("\n", /\r\n?|\n/.exec(before)?.[0] ?? "\n");
  const digits = text.replace(/\s/g, "");
  if (!/^[\da-f]*$/i.test(digits) || digits.length % 2 !== 0) {
    throw new Error("Expected two hexadecimal digits for each byte");
  }
  return fromBytes(Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16)));
}

/** Whether an edit in a form keeps all other bytes: not of binary data, mixed line ends, or JSON that is laid out for display. */
export function isEditable(value, form) {
  if (form === "hex") return true;
  return valueText(value, form) === value && new Set(value.match(/\r\n?|\n/g)).size <= 1;
}

/** The form in which the editor opens a value. */
export function editorForm(value) {
  const form = bestForm(value);
  return form === "json" && !isEditable(value, form) ? "text" : form;
}
