// Samples the memory, descriptors, threads and disk use of the servers that no fault restarts, and judges whether they level
// off (R7). See tests/chaos/README.md.

import { readdirSync, statSync } from "node:fs";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { MEMORY_LIMIT_MIB, type Site } from "./site.ts";

const MIB = 1024 * 1024;
const SAMPLE_MS = 15_000;
/** A shorter run is still warming up. */
const JUDGED_MINUTES = 60;
/** The mean of the last quarter of a run may exceed that of the quarter before by this factor, plus the slack. */
const GROWTH_MAX = 1.1;
const LIVE_HEAP = "live heap of the main thread, MiB";
/** It contains no garbage, so it varies less. */
const LIVE_HEAP_GROWTH_MAX = 1.05;
const SLACK = {
  "resident, MiB": 8,
  "descriptors": 16,
  "threads": 2,
  "disk, MiB": 8,
  [LIVE_HEAP]: 0,
};
/** While a party is away, the last quarter of a server's own log may grow at this rate. */
const OUTPUT = "log output, KiB per minute";
const OUTPUT_MAX = 100;
const QUARTERS = 4;
/** The kernel's record of the highest resident size, which includes peaks between two samples. */
const PEAK = "peak resident, MiB";

/** One sample of one server, by the title of each figure. */
export type Sample = Readonly<Record<string, number>>;

export class Resources {
  readonly #samples = new Map<string, Sample[]>();
  readonly #output = new Map<string, { at: number; bytes: number }>();
  readonly #startedAt = performance.now();
  readonly #timer: ReturnType<typeof setInterval>;
  readonly #http: Deno.HttpClient;

  constructor(site: Site, names: readonly string[], sampleMs = SAMPLE_MS) {
    this.#http = Deno.createHttpClient({ caCerts: [site.ca] });
    for (const name of names) this.#samples.set(name, []);
    this.#timer = setInterval(() => {
      // A server that is stalled does not respond, and one that has exited is reported elsewhere.
      for (const name of names) {
        this.#sample(site, name).then((one) => this.#samples.get(name)!.push(one), () => {});
      }
    }, sampleMs);
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#http.close();
  }

  async #sample(site: Site, name: string): Promise<Sample> {
    const response = await fetch(`https://${site.httpAddresses.get(name)}/metrics`, {
      client: this.#http,
      headers: { authorization: `Basic ${btoa(`admin:${site.password}`)}` },
      signal: AbortSignal.timeout(5000),
    });
    const metrics = await response.text();
    const metric = (name: string) =>
      Number(new RegExp(`^${name}\\S* (\\S+)`, "m").exec(metrics)![1]) / MIB;
    const proc = `/proc/${site.pidOf(name)}`;
    const status = Deno.readTextFileSync(`${proc}/status`);
    const field = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(status)![1]);
    const live = site.liveHeapBytesOf(name);
    return {
      "resident, MiB": field("VmRSS") / 1024,
      [PEAK]: field("VmHWM") / 1024,
      "mapped files": field("RssFile") / 1024,
      "heap": metric("pegasus_heap_allocated_bytes"),
      "heap in use": metric("pegasus_heap_used_bytes"),
      ...live !== undefined && { [LIVE_HEAP]: live / MIB },
      "buffers": metric("pegasus_external_memory_bytes"),
      "descriptors": readdirSync(`${proc}/fd`).length,
      "threads": field("Threads"),
      "disk, MiB": bytesBelow(`${site.dir}/${name}`) / MIB,
      [OUTPUT]: this.#outputRate(site, name),
    };
  }

  /** Since the last sample; 0 for the first. */
  #outputRate(site: Site, name: string): number {
    const now = { at: performance.now(), bytes: statSync(pathsOf(site.dir, name).outputFile).size };
    const before = this.#output.get(name);
    this.#output.set(name, now);
    return before ? (now.bytes - before.bytes) / 1024 / ((now.at - before.at) / 60_000) : 0;
  }

  /** The means of each quarter of the run so far, and what is wrong with them. @param isAbsence The run is one lasting fault. */
  judge(isAbsence = false): { readonly violations: string[]; readonly summary: string[] } {
    const isLong = isAbsence || performance.now() - this.#startedAt >= JUDGED_MINUTES * 60_000;
    const verdicts = [...this.#samples].map(([name, samples]) =>
      judgeSamples(name, samples, isLong, { isAbsence })
    );
    return {
      violations: verdicts.flatMap(({ violations }) => violations),
      summary: verdicts.flatMap(({ summary }) => summary),
    };
  }
}

/** @param isLong The run was long enough for the figures to level off. */
export function judgeSamples(
  name: string,
  samples: readonly Sample[],
  isLong: boolean,
  { isAbsence = false } = {},
) {
  if (samples.length < QUARTERS) {
    return { violations: isLong ? [`R7: ${name} has too few samples`] : [], summary: [] };
  }
  const size = samples.length / QUARTERS;
  const violations: string[] = [];
  const summary = Object.keys(samples[0]).filter((title) => title !== PEAK).map((title) => {
    const means = Array.from({ length: QUARTERS }, (_, i) => {
      const quarter = samples.slice(Math.floor(i * size), Math.floor((i + 1) * size));
      return quarter.reduce((sum, sample) => sum + sample[title], 0) / quarter.length;
    });
    const line = `${name}, ${title}: ${means.map(Math.round).join(", ")}`;
    const growthMax = title === LIVE_HEAP ? LIVE_HEAP_GROWTH_MAX : GROWTH_MAX;
    if (isLong && means.at(-1)! > growthMax * means.at(-2)! + (SLACK[title] ?? Infinity)) {
      violations.push(`R7: the means of the quarters do not level off: ${line}`);
    }
    if (isAbsence && title === OUTPUT && means.at(-1)! > OUTPUT_MAX) {
      violations.push(`R7: too much is logged: ${line}`);
    }
    return `R7 ${line}`;
  });
  const peak = Math.round(Math.max(...samples.map((sample) => sample[PEAK])));
  if (peak > MEMORY_LIMIT_MIB) violations.push(`R7: ${name} exceeded its limit, with ${peak} MiB`);
  return { violations, summary: [...summary, `R7 ${name}, ${PEAK}: ${peak}`] };
}

/** The size of a server's data and logs, without its own output. */
function bytesBelow(dir: string): number {
  return readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.parentPath.startsWith(`${dir}/log`))
    .map((entry) => statSync(`${entry.parentPath}/${entry.name}`, { throwIfNoEntry: false }))
    .reduce((sum, stat) => sum + (stat?.size ?? 0), 0);
}
