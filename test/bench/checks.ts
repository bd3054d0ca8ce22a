import { createWriteStream } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { finished } from "node:stream/promises";
import { pathToFileURL } from "node:url";
import { execa } from "execa";
import { bundleProgram } from "../bundle.ts";
import { chromiumPath, launchBrowser } from "../support/browser.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { sized } from "./size.ts";
import { syntheticHistory, syntheticPlan } from "./synthetic-history.ts";

const EVENTS = sized(1_000_000, 5_000);
const RUNS = sized(3, 1);
const OPENINGS = sized(5, 1);

interface Measured {
  events: number;
  status: string;
  read: Times;
  check: Times;
  assemble: Times;
  report: Times;
  reportBytes: number;
  peakMegabytes: number;
}

interface Times {
  wallMs: number;
  cpuMs: number;
}

/**
 * Times reading, validating and checking a history of a million events, and building its result and report. Each run is
 * a new process.
 */
export const checks: Benchmark = {
  name: "checks",
  method: `A history of ${EVENTS.toLocaleString("en")} events and 70,000 jobs. CPU time, medians of ${RUNS} runs`,
  async run() {
    const folder = await mkdtemp(join(tmpdir(), "holdfast-bench-"));
    try {
      await writeHistory(join(folder, "history.ndjson"));
      const program = await bundleProgram("test/bench/programs/check-stored-history.ts");
      const runs: Measured[] = [];
      for (let run = 0; run < RUNS; run += 1) {
        const { stdout } = await execa(process.execPath, [program, folder]);
        runs.push(JSON.parse(stdout) as Measured);
      }
      return [...figuresOf(runs), ...(await openingOf(join(folder, "report.html")))];
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
};

function figuresOf(runs: readonly Measured[]): Figure[] {
  const of = (name: string, times: (run: Measured) => Times): Figure => {
    const cpuMs = median(runs.map((run) => times(run).cpuMs));
    const measured = `${(cpuMs / 1000).toFixed(2)} s`;
    return { name, measured };
  };
  const bytes = Math.max(...runs.map(({ reportBytes }) => reportBytes));
  const peak = Math.max(...runs.map(({ peakMegabytes }) => peakMegabytes));
  return [
    of("read and validated", ({ read }) => read),
    of("every check", ({ check }) => check),
    { ...of("figures and result", ({ assemble }) => assemble), detail: true },
    { ...of("report written", ({ report }) => report), detail: true },
    {
      name: "size of the report",
      measured: `${(bytes / 1e6).toFixed(2)} MB`,
      detail: true,
    },
    {
      name: "peak memory",
      measured: `${peak.toFixed(0)} MB`,
    },
  ];
}

/** Measures the time until the browser first paints the whole report. Returns no figure if no browser is installed. */
async function openingOf(file: string): Promise<Figure[]> {
  if (chromiumPath === undefined) return [];
  const browser = await launchBrowser();
  try {
    const times: number[] = [];
    for (let run = 0; run < OPENINGS; run += 1) {
      const page = await browser.newPage();
      const started = performance.now();
      await page.goto(pathToFileURL(file).href, { waitUntil: "load" });
      await page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
      times.push(performance.now() - started);
      await page.close();
    }
    const ms = median(times);
    return [
      {
        name: "report opened in Chromium",
        measured: `${(ms / 1000).toFixed(2)} s`,
      },
    ];
  } finally {
    await browser.close();
  }
}

async function writeHistory(file: string): Promise<void> {
  const out = createWriteStream(file);
  const header = { schema: "harness.history/1", runId: "bench", startedAt: "2026-01-01T00:00:00.000Z" };
  out.write(`${JSON.stringify({ ...header, startedAtMonotonicNs: "0" })}\n`);
  for (const batch of syntheticHistory(EVENTS, syntheticPlan())) {
    const text = batch.map((event) => `${JSON.stringify(event)}\n`).join("");
    if (!out.write(text)) await new Promise<void>((resolve) => out.once("drain", () => resolve()));
  }
  out.end();
  await finished(out);
}
