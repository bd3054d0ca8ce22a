// Serves the figures of a running `harness lock` to Prometheus. A scrape only sends what the run has already computed.
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { Counter, Gauge, type Metric, Registry } from "@prometheus-io/client";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { flagName } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf } from "../../core/errors.ts";
import type { FigureUnit } from "../../results/assertion-schema.ts";
import { type Aggregate, listAggregates, readAggregate } from "../../results/figures/figure.ts";
import { allLockFigures, listMeasuredFigures } from "../../results/figures/lock.ts";
import { collectLockMeasurements, type LockFigure } from "../../results/figures/lock-figure.ts";
import type { Latency, LockResult } from "../../results/lock-schema.ts";
import { countUpTo } from "../../statistics/histogram.ts";
import { BUCKETS_S, LiveMetrics, listShownArms } from "./live-metrics.ts";

/** The suffix of each unit's base unit, and the factor that converts to it. */
const BASE_UNITS: Readonly<Record<FigureUnit, [suffix: string, factor: number]>> = {
  ms: ["_seconds", 1e-3],
  share: ["_ratio", 1],
  times: ["_ratio", 1],
  bytes: ["_bytes", 1],
  "jobs/min": ["_per_second", 1 / 60],
  "jobs/s": ["_per_second", 1],
  "/s": ["_per_second", 1],
  index: ["", 1],
  "": ["", 1],
};

/** A figure of the latency benchmark may have the same name as one of the rounds. */
const metricName = ({ phase }: LockFigure, name: string): string =>
  `holdfast_${phase === "latency" ? "benchmark_" : ""}${flagName(name).replace(/\W/g, "_")}`;

const OF_JUDGED_ROUNDS = ", over all rounds that have ended";
const JOBS = { name: "holdfast_jobs", label: "Jobs done" };

/** The figures of a result as metrics. Only those of the rounds add up, so all others are gauges. */
function collectMetrics(locks: readonly string[], result?: LockResult): Registry {
  const registry = new Registry();
  const histograms = new Map<string, { help: string; values: object[] }>();
  const metricOf = <Kind extends Metric>(Type: new (options: never) => Kind, name: string, help: string): Kind =>
    (registry.getSingleMetric(name) as Kind | undefined) ??
    new Type({ name, help, labelNames: ["lock"], registers: [registry] } as never);
  const counterOf = (name: string, label: string) =>
    metricOf(Counter<"lock">, `${name}_total`, label + OF_JUDGED_ROUNDS);

  // An alert on `increase` would miss the duplicates of the first round, if their counter appeared with them.
  for (const lock of locks) {
    counterOf(JOBS.name, JOBS.label).inc({ lock }, 0);
    for (const figure of allLockFigures.filter(({ phase, type }) => phase === "rounds" && type === "count"))
      counterOf(metricName(figure, figure.name), figure.label).inc({ lock }, 0);
  }
  for (const from of result?.arms.map((arm) => collectLockMeasurements(result, arm)) ?? []) {
    const labels = { lock: from.arm.name };
    const setGauge = (aggregate: Aggregate<LockFigure>): void => {
      const [suffix, factor] = BASE_UNITS[aggregate.unit];
      const value = readAggregate(aggregate, from);
      const name = metricName(aggregate.figure, aggregate.name) + suffix;
      const help = aggregate.label + (aggregate.figure.phase === "rounds" ? OF_JUDGED_ROUNDS : "");
      if (value !== undefined) metricOf(Gauge<"lock">, name, help).set(labels, value * factor);
    };
    for (const figure of listMeasuredFigures(from)) {
      const name = metricName(figure, figure.name);
      if (figure.phase !== "rounds" || figure.type === "value") listAggregates(figure).forEach(setGauge);
      else if (figure.type === "count") counterOf(name, figure.label).inc(labels, figure.read(from)!.seen);
      else
        histograms
          .getOrInsert(`${name}_seconds`, { help: figure.label + OF_JUDGED_ROUNDS, values: [] })
          .values.push(...listSamples(`${name}_seconds`, labels, figure.read(from)!));
    }
    counterOf(JOBS.name, JOBS.label).inc(labels, from.arm.jobs.executed);
  }
  // The library's own histogram takes one call for each value, and a long run has millions, already counted.
  for (const [name, { help, values }] of histograms)
    registry.registerMetric({
      name,
      get: async () => ({ name, help, type: "histogram", values }),
    } as unknown as Metric);
  return registry;
}

function listSamples(name: string, labels: object, latency: Latency): object[] {
  const { counts, sumNs } = countUpTo(
    latency,
    BUCKETS_S.map((seconds) => seconds * 1e9),
  );
  return [
    ...[...BUCKETS_S, "+Inf"].map((le, index) => ({
      metricName: `${name}_bucket`,
      labels: { ...labels, le },
      value: counts[index] ?? latency.count,
    })),
    { metricName: `${name}_sum`, labels, value: sumNs / 1e9 },
    { metricName: `${name}_count`, labels, value: latency.count },
  ];
}

/** The longest wait for the scrape of the final figures. Prometheus scrapes once a minute by default. */
const MAX_LAST_SCRAPE_MS = 65_000;

export class MetricsServer {
  private readonly server: Server;
  readonly live: LiveMetrics;
  private readonly locks: readonly string[];
  private figures: Promise<string>;
  private scrapedAtMs: number | undefined;
  private scrapeIntervalMs: number | undefined;

  private constructor(plan: LockPlan) {
    this.live = new LiveMetrics(plan);
    this.locks = listShownArms(plan).map(({ name }) => name);
    this.figures = collectMetrics(this.locks).metrics();
    this.server = createServer(async (request, response) => {
      if (request.url?.split("?")[0] !== "/metrics") return void response.writeHead(404).end();
      const nowMs = performance.now();
      if (this.scrapedAtMs !== undefined) this.scrapeIntervalMs = nowMs - this.scrapedAtMs;
      this.scrapedAtMs = nowMs;
      response.setHeader("Content-Type", this.live.registry.contentType);
      response.end((await this.live.registry.metrics()) + (await this.figures), () => this.server.emit("scraped"));
    });
  }

  /** @throws UsageError if the address cannot be used */
  static async start({ host, port }: { host: string; port: number }, plan: LockPlan): Promise<MetricsServer> {
    const metrics = new MetricsServer(plan);
    await once(metrics.server.listen(port, host), "listening").catch((error: unknown) => {
      throw invalidOptionsError(`--metrics-port ${port} cannot be used (${messageOf(error)}). Choose another one.`);
    });
    return metrics;
  }

  get url(): string {
    const { address, family, port } = this.server.address() as AddressInfo;
    return `http://${family === "IPv6" ? `[${address}]` : address}:${port}/metrics`;
  }

  showResult(result: LockResult): void {
    this.figures = collectMetrics(this.locks, result).metrics();
  }

  /** If something scrapes regularly, waits until it has the latest figures, or has missed its turn. */
  async awaitScrape(signal: AbortSignal): Promise<void> {
    if (this.scrapeIntervalMs === undefined) return;
    const leftMs = this.scrapedAtMs! + 2 * this.scrapeIntervalMs + 1_000 - performance.now();
    const timeout = AbortSignal.timeout(Math.ceil(Math.max(0, Math.min(leftMs, MAX_LAST_SCRAPE_MS))));
    await once(this.server, "scraped", { signal: AbortSignal.any([signal, timeout]) }).catch(() => {});
  }

  close(): void {
    this.server.close();
    this.server.closeAllConnections();
  }
}
