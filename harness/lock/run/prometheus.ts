// Serves the figures of a running `harness lock` to Prometheus. A scrape only sends what the run has already computed.
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { Counter, Gauge, type Metric, Registry } from "@prometheus-io/client";
import { flagName } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf } from "../../core/errors.ts";
import type { FigureUnit } from "../../results/assertion-schema.ts";
import { type Aggregate, listAggregates, readAggregate } from "../../results/figures/figure.ts";
import { listMeasuredFigures } from "../../results/figures/lock.ts";
import { collectLockMeasurements, type LockFigure } from "../../results/figures/lock-figure.ts";
import type { Latency, LockResult } from "../../results/lock-schema.ts";
import { countUpTo } from "../../statistics/histogram.ts";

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

/** From 100 µs to 50 s. */
const BUCKETS_S = [-4, -3, -2, -1, 0, 1].flatMap((power) => [1, 2.5, 5].map((digit) => Number(`${digit}e${power}`)));

/** A figure of the latency benchmark may have the same name as one of the rounds. */
const metricName = ({ phase }: LockFigure, name: string): string =>
  `holdfast_${phase === "latency" ? "benchmark_" : ""}${flagName(name).replace(/\W/g, "_")}`;

/** The figures of a result as metrics. Only those of the rounds add up, so all others are gauges. */
export function collectMetrics(result: LockResult): Registry {
  const registry = new Registry();
  const histograms = new Map<string, { help: string; values: object[] }>();
  const metricOf = <Kind extends Metric>(Type: new (options: never) => Kind, name: string, help: string): Kind =>
    (registry.getSingleMetric(name) as Kind | undefined) ??
    new Type({ name, help, labelNames: ["lock"], registers: [registry] } as never);

  for (const arm of result.arms) {
    const from = collectLockMeasurements(result, arm);
    const labels = { lock: arm.name };
    const setGauge = (aggregate: Aggregate<LockFigure>): void => {
      const [suffix, factor] = BASE_UNITS[aggregate.unit];
      const value = readAggregate(aggregate, from);
      const name = metricName(aggregate.figure, aggregate.name) + suffix;
      if (value !== undefined) metricOf(Gauge<"lock">, name, aggregate.label).set(labels, value * factor);
    };
    for (const figure of listMeasuredFigures(from)) {
      const name = metricName(figure, figure.name);
      if (figure.phase !== "rounds" || figure.type === "value") listAggregates(figure).forEach(setGauge);
      else if (figure.type === "count")
        metricOf(Counter<"lock">, `${name}_total`, figure.label).inc(labels, figure.read(from)!.seen);
      else
        histograms
          .getOrInsert(`${name}_seconds`, { help: figure.label, values: [] })
          .values.push(...listSamples(`${name}_seconds`, labels, figure.read(from)!));
    }
    metricOf(Counter<"lock">, "holdfast_jobs_total", "Jobs done").inc(labels, arm.jobs.executed);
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
  private readonly live = new Registry();
  private readonly faults = new Gauge({
    name: "holdfast_fault_active",
    help: "1 while the fault interrupts a worker, a server or a connection",
    labelNames: ["fault"],
    registers: [this.live],
  });
  private readonly seenFaults = new Set<string>();
  private figures = Promise.resolve("");
  private scrapedAtMs: number | undefined;
  private scrapeIntervalMs: number | undefined;

  private constructor() {
    this.server = createServer(async (request, response) => {
      if (request.url?.split("?")[0] !== "/metrics") return void response.writeHead(404).end();
      const nowMs = performance.now();
      if (this.scrapedAtMs !== undefined) this.scrapeIntervalMs = nowMs - this.scrapedAtMs;
      this.scrapedAtMs = nowMs;
      response.setHeader("Content-Type", this.live.contentType);
      response.end((await this.live.metrics()) + (await this.figures), () => this.server.emit("scraped"));
    });
  }

  /** @throws UsageError if the address cannot be used */
  static async start({ host, port }: { host: string; port: number }): Promise<MetricsServer> {
    const metrics = new MetricsServer();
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
    this.figures = collectMetrics(result).metrics();
  }

  showFaults(active: readonly string[]): void {
    for (const fault of active) this.seenFaults.add(fault);
    for (const fault of this.seenFaults) this.faults.set({ fault }, Number(active.includes(fault)));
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
