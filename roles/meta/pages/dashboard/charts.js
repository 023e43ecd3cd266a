// Charts of a history, drawn by uPlot, which the page loads as the global `uPlot`. Colors come from the page's style, so they
// follow the dark and light themes.

import { bytes, compact, element, milliseconds } from "./pages/dom.js";
import { timeText } from "./pages/times.js";

const { uPlot } = globalThis;

/** From zero, and up to at least `least`, so that an idle cluster does not look like a storm of tiny numbers. */
function linear(least) {
  return { range: (_plot, _low, high) => [0, Math.max(least, (high ?? 0) * 1.1)] };
}

/** By powers of ten: P50 and P99 are far apart, and both matter. */
const LOGARITHMIC = {
  distr: 3,
  range: (_plot, low, high) => [
    10 ** Math.floor(Math.log10(Math.max(0.01, low ?? 0.1))),
    10 ** Math.ceil(Math.log10(Math.max(1, (high ?? 10) * 1.01))),
  ],
};

/** Lines of a logarithmic chart: powers of ten. */
function powersOfTen(_plot, _axis, low, high) {
  const powers = [];
  for (let at = Math.ceil(Math.log10(low)); at <= Math.log10(high); at++) powers.push(10 ** at);
  return powers;
}

/** P99 is a solid line with a filled mark in the legend, and P50 a dashed line with a dashed outline. */
function percentiles(name, color, prefix = `${name} `) {
  return [
    { label: `${prefix}P99`, key: `${name}P99Ms`, color },
    { label: `${prefix}P50`, key: `${name}P50Ms`, color, dash: [4, 3] },
  ];
}

const MIB = 1024 * 1024;
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const TIME_STEPS = [1, 5, 15, 30, 60, 120, 300, 900, 1800, 3600, 7200, 21_600, 43_200, 86_400];
const line = (label, key, color = "--info") => ({ label, key, color });
const percent = (share) => `${Math.round(share * 100)} %`;

/** Each has a title, lines that name the fields of a point, a scale, and the format of a value. */
export const CHARTS = {
  requests: {
    title: "Requests",
    lines: [line("reads", "readsPerSecond"), line("writes", "writesPerSecond", "--warning")],
    y: linear(10),
    format: (value) => `${compact(value)}/s`,
  },
  latency: {
    title: "Latency",
    lines: [...percentiles("read", "--info"), ...percentiles("write", "--warning")],
    y: LOGARITHMIC,
    format: milliseconds,
  },
  sync: {
    title: "Log sync time",
    lines: percentiles("sync", "--warning", ""),
    y: LOGARITHMIC,
    format: milliseconds,
  },
  cpu: { title: "CPU", lines: [line("of one core", "cpu")], y: linear(1), format: percent },
  memory: {
    title: "Memory",
    lines: [line("resident", "memoryBytes")],
    y: linear(MIB),
    format: bytes,
  },
  disk: {
    title: "Disk",
    lines: [line("data", "engineBytes"), line("log", "logBytes", "--warning")],
    y: linear(MIB),
    format: bytes,
  },
  backlog: {
    title: "Compaction backlog",
    lines: [line("due", "backlogBytes")],
    y: linear(16 * MIB),
    format: bytes,
  },
  stalls: {
    title: "Write stalls",
    lines: [line("stalled", "stalledMsPerSecond", "--critical")],
    y: linear(100),
    format: (value) => `${milliseconds(value)}/s`,
  },
  amplification: {
    title: "Write amplification",
    lines: [line("since the start", "writeAmplification")],
    y: linear(2),
    format: (value) => `${compact(value)}×`,
  },
  cache: {
    title: "Block cache",
    lines: [line("hits", "cacheHitRate")],
    y: { range: [0, 1] },
    format: percent,
  },
};

/** A tick has the time of day, which is the second half of the one time format. */
function tickText(seconds) {
  return timeText(seconds * 1000).slice(-8);
}

function plotOf(holder, { lines, y, format }, height) {
  const axis = { stroke: resolved("--quiet"), grid: { stroke: resolved("--line"), width: 1 } };
  const lineOf = (index) => lines[index - 1];
  const options = {
    width: holder.clientWidth,
    height,
    cursor: { y: false },
    scales: { y },
    legend: {
      markers: {
        dash: (_plot, index) => lineOf(index).dash ? "dashed" : "solid",
        fill: (_plot, index) => lineOf(index).dash ? "transparent" : resolved(lineOf(index).color),
      },
    },
    axes: [
      {
        ...axis,
        size: 28,
        space: 80,
        incrs: TIME_STEPS,
        values: (_plot, seconds) => seconds.map(tickText),
      },
      {
        ...axis,
        size: 72,
        values: (_plot, values) => values.map((value) => value === null ? "" : format(value)),
        ...(y === LOGARITHMIC ? { splits: powersOfTen } : {}),
        ...(format === bytes ? { incrs: BYTE_STEPS } : {}),
      },
    ],
    series: [
      { label: "time" },
      ...lines.map(({ label, color, dash }) => ({
        label,
        stroke: resolved(color),
        width: 2,
        points: { show: false },
        value: (_plot, value) => value === null ? "-" : format(value),
        ...(dash === undefined ? {} : { dash }),
      })),
    ],
  };
  return new uPlot(options, [[], ...lines.map(() => [])], holder);
}

/** A colour of the style as a canvas knows it: light-dark() means nothing there. */
function resolved(name) {
  const probe = document.createElement("span");
  probe.style.color = `var(${name})`;
  document.body.append(probe);
  const answer = getComputedStyle(probe).color;
  probe.remove();
  return answer;
}

/** ": reads 400/s, writes 12/s", as of the last point. Dashed lines are left out. */
function newest({ lines, format }, point) {
  if (point === undefined) return "";
  const known = lines.filter(({ key, dash }) => dash === undefined && point[key] !== null);
  const texts = known.map(({ label, key }) =>
    lines.length === 1 ? format(point[key]) : `${label} ${format(point[key])}`
  );
  return texts.length === 0 ? "" : `: ${texts.join(", ")}`;
}

const DARK = matchMedia("(prefers-color-scheme: dark)");

/** A grid of charts of one history. It draws them once it is in the document and has a width. */
export class ChartGrid {
  #charts;
  #height;
  #history = [];
  #resizes = new ResizeObserver(() => requestAnimationFrame(() => this.#draw()));
  #restyle = () => {
    this.#clear();
    this.#draw();
  };

  /** @param kinds Values of {@link CHARTS}. */
  constructor(kinds, height = 240) {
    this.#height = height;
    this.#charts = kinds.map((kind) => {
      const heading = element("h3", { text: kind.title });
      return { kind, heading, holder: element("div", {}, [heading]) };
    });
    const className = `charts of-${kinds.length}`;
    this.element = element("div", { className }, this.#charts.map(({ holder }) => holder));
    this.#resizes.observe(this.element);
    DARK.addEventListener("change", this.#restyle);
  }

  /** @param history Points with a field `at`, oldest first. */
  show(history) {
    this.#history = history;
    this.#draw();
  }

  close() {
    this.#resizes.disconnect();
    DARK.removeEventListener("change", this.#restyle);
    this.#clear();
  }

  #clear() {
    for (const chart of this.#charts) {
      chart.plot?.destroy();
      chart.plot = undefined;
    }
  }

  #draw() {
    if (this.element.clientWidth === 0) return;
    const history = this.#history;
    const times = history.map(({ at }) => at / 1000);
    for (const chart of this.#charts) {
      const { kind, holder, heading } = chart;
      const plot = chart.plot ??= plotOf(holder, kind, this.#height);
      if (plot.width !== holder.clientWidth) {
        plot.setSize({ width: holder.clientWidth, height: this.#height });
      }
      heading.textContent = `${kind.title}${newest(kind, history.at(-1))}`;
      plot.setData([times, ...kind.lines.map(({ key }) => history.map((point) => point[key]))]);
      // While the pointer is not on the chart, the legend has the newest values.
      const isPointed = typeof plot.cursor.idx === "number";
      if (!isPointed && times.length > 0) plot.setLegend({ idx: times.length - 1 });
    }
  }
}
