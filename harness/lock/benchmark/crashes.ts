// Turns worker crashes during a benchmark into findings that fail the run. Benchmarks record no events, so the usual
// checks cannot see these crashes.
import type { Finding } from "../../contracts/check.ts";
import { lastErrorLine } from "../../core/errors.ts";
import { type Journal, nullJournal } from "../../history/journal.ts";
import { findingTag, toSentence } from "../../results/causes.ts";
import type { BenchmarkCrash } from "../../results/lock-schema.ts";
import type { Property } from "../../verdict/property.ts";
import { noCrashChecker } from "../checks/no-crash.ts";

/** A journal that records nothing, and reports each crash of a worker with its last error. */
export const watchWorkerCrashes = (startNs: bigint, onCrash: (error: string) => void): Journal => ({
  ...nullJournal(startNs),
  record({ outcome, detail }) {
    if (outcome === "crashed") onCrash(describeCrash(detail));
  },
});

/** The last error of a worker, or else how it ended. */
export const describeCrash = ({ stderr = "", code, signal }: Record<string, unknown> = {}): string =>
  lastErrorLine(String(stderr)) || `it ended with ${signal ?? `code ${code}`}`;

const PLACES: Readonly<Record<BenchmarkCrash["benchmark"], string>> = {
  latency: "in the latency benchmark",
  throughput: "in the throughput benchmark",
  "warm-up": "in its warm-up",
  "between rounds": "between rounds",
};

export function judgeBenchmarkCrashes(crashes: readonly BenchmarkCrash[]): {
  findings: Finding[];
  properties: Property[];
} {
  const findings = crashes.map(
    ({ arm, benchmark, error }): Finding => ({
      arm,
      check: "hygiene",
      class: "unplanned exit",
      count: 1,
      message: toSentence(`A worker crashed ${PLACES[benchmark]}: ${error}`),
      evidence: [],
    }),
  );
  const properties = findings.map(
    (finding): Property => ({
      arm: finding.arm,
      name: noCrashChecker.property,
      state: "violated",
      message: finding.message,
      findings: [findingTag(finding)],
    }),
  );
  return { findings, properties };
}
