// The dashboard shows and accepts times in the browser's time zone. The meta server reads a time without a zone in its own.

const MINUTE_MS = 60_000;
const DAY_MINUTES = 1440;
const LOCAL = /^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?):(\d\d)(?::(\d\d)(\.\d+)?)?)?$/;
const WITH_ZONE = /:\d\d(\.\d+)? *(Z|UTC|GMT|[+-]\d\d(:?\d\d)?)$/i;
/** A time in UTC, as the shell prints it; or a quoted string, which may be a user's data. */
const UTC_OR_QUOTED =
  /"(?:[^"\\]|\\.)*"|(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(?:\.\d+)?(?:Z| UTC)/g;

export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

const offsetAt = (unixMs) => new Date(unixMs).getTimezoneOffset() * MINUTE_MS;

/** The dashboard's only time format: 2030-01-31 17:05:09. Zero means no time. */
export function timeText(unixMs) {
  if (unixMs === 0) return "-";
  return new Date(unixMs - offsetAt(unixMs)).toISOString().slice(0, 19).replace("T", " ");
}

/** A message of the cluster, with its times in the dashboard's format. */
export function withLocalTimes(text) {
  return text.replace(UTC_OR_QUOTED, (found, day, clock) => {
    const ms = Date.parse(`${day}T${clock}Z`);
    return Number.isNaN(ms) ? found : timeText(ms);
  });
}

/** A typed time with its time zone. Throws if it does not denote exactly one instant. */
export function typedTime(typed) {
  const text = typed.trim();
  if (text === "now" || WITH_ZONE.test(text)) return text;
  const match = LOCAL.exec(text);
  if (match === null) throw new Error(`Write the time as ${timeText(Date.now())}`);
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map((part = "") =>
    part.padStart(2, "0")
  );
  const local = `${year}-${month}-${day} ${hour}:${minute}:${second}`;
  const asUtc = Date.UTC(year, month - 1, day, hour, minute, second);
  const offsets = new Set([-1, 1].map((days) => offsetAt(asUtc + days * DAY_MINUTES * MINUTE_MS)));
  const instants = [...offsets].map((offset) => asUtc + offset)
    .filter((ms) => timeText(ms) === local);
  if (instants.length === 0) throw new Error(`${local} does not exist in the time zone ${ZONE}`);
  if (instants.length > 1) {
    throw new Error(`${local} occurs twice in the time zone ${ZONE}: add an offset such as +01:00`);
  }
  return new Date(instants[0] + Math.round(Number(match[7] ?? 0) * 1000)).toISOString();
}

let serverOffsetMinutes = 0;

export function setServerOffset(minutes) {
  serverOffsetMinutes = minutes;
}

/** Converts HH:MM to (1) or from (-1) the meta server's time zone, in which backup policies are stored. Other text stays. */
export function shiftTimeOfDay(text, direction) {
  const match = /^([01]?\d|2[0-3]|24(?=:00)):([0-5]\d)$/.exec(text);
  if (match === null) return text;
  const shift = direction * (serverOffsetMinutes + new Date().getTimezoneOffset());
  const minutes = 60 * match[1] + Number(match[2]) + shift;
  return new Date(minutes * MINUTE_MS).toISOString().slice(11, 16);
}
