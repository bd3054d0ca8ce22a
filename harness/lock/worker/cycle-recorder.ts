// Records the cycles of `--rate max`. Three journal lines for each would take much of the processor time that the lock
// and Redis need. So the worker tallies the cycles, and journals only those that a check may need.
import { TALLY_MS, type TallyDetail } from "../../contracts/history.ts";
import type { AcquireOutcome, ReleaseOutcome } from "../../contracts/lock-adapter.ts";
import type { Journal } from "../../history/journal.ts";

/**
 * Classifies each acquire or release outcome for the recorded history: `ok` (succeeded), `fail` (failed) or `info`
 * (outcome unknown).
 */
export const PHASES = {
  granted: "ok",
  released: "ok",
  refused: "fail",
  failed: "fail",
  "not-owner": "fail",
  indeterminate: "info",
  unknown: "info",
} as const;

/** How often the cycles in flight are journaled. These are a sample of all cycles, and include every slow one. */
const SAMPLE_EVERY_MS = 100;
const TALLY_EVERY_NS = TALLY_MS * 1e6;

/** Makes a histogram of durations. It is passed in, so that only the workers that tally load its library. */
export type SummariseLatencies = (valuesNs: Iterable<number>) => { hdr: string };

type Grant = Pick<Extract<AcquireOutcome, { outcome: "granted" }>, "token" | "fencingToken">;

/** One acquire and its release, on a key that no other cycle uses. The key also identifies the execution. */
export interface RecordedCycle {
  readonly key: string;
  readonly invokedAtNs: number;
  isJournaled: boolean;
  /** Set from the grant until the release returns. */
  grant: Grant | undefined;
  acquireNs: number;
  grantedAtNs: number;
  releasingAtNs: number;
}

const formatTook = (tookNs: number | undefined): string =>
  tookNs === undefined ? "" : `,"detail":{"tookNs":${tookNs}}`;

const formatHold = ({ key, grant }: RecordedCycle): string => `"key":"${key}","token":${JSON.stringify(grant?.token)}`;

export class CycleRecorder {
  private readonly journal: Journal;
  private readonly summarise: SummariseLatencies | undefined;
  private readonly timer: NodeJS.Timeout | undefined;
  /** The latest cycle of each lane. */
  private readonly latest: RecordedCycle[] = [];
  private tally: { sinceNs: number; grants: number; slowestNs: number; acquiresNs: number[]; releasesNs: number[] };
  private nextTallyAtNs: number;

  /** @param summarise absent: every cycle is journaled, and none is tallied */
  constructor(journal: Journal, summarise?: SummariseLatencies) {
    this.journal = journal;
    this.summarise = summarise;
    this.tally = emptyTally(journal.now());
    this.nextTallyAtNs = this.tally.sinceNs + TALLY_EVERY_NS;
    this.timer = summarise && setInterval(() => this.sample(), SAMPLE_EVERY_MS).unref();
    // Even if the worker dies at once, the history then shows that its journaled cycles are only a sample.
    this.writeTally();
  }

  begin(lane: number, key: string): RecordedCycle {
    const isJournaled = this.summarise === undefined || this.latest[lane] === undefined;
    const invokedAtNs = this.journal.now();
    const cycle = { key, invokedAtNs, isJournaled, grant: undefined, acquireNs: 0, grantedAtNs: 0, releasingAtNs: 0 };
    this.latest[lane] = cycle;
    return cycle;
  }

  /** @param reportedNs the call's duration, if the lock measured it itself */
  notGranted(cycle: RecordedCycle, outcome: Exclude<AcquireOutcome["outcome"], "granted">, reportedNs?: number): void {
    const tookNs = reportedNs ?? this.journal.now() - cycle.invokedAtNs;
    if (this.summarise) this.tally.acquiresNs.push(tookNs);
    cycle.isJournaled = true;
    this.journal.recordJson(
      `"op":"acquire","phase":"${PHASES[outcome]}","outcome":"${outcome}","key":"${cycle.key}"${formatTook(tookNs)}`,
    );
  }

  granted(cycle: RecordedCycle, grant: Grant, reportedNs?: number): void {
    const { tally } = this;
    cycle.grant = grant;
    cycle.grantedAtNs = this.journal.now();
    cycle.acquireNs = reportedNs ?? cycle.grantedAtNs - cycle.invokedAtNs;
    if (this.summarise) {
      tally.grants += 1;
      tally.acquiresNs.push(cycle.acquireNs);
      // The report's chart of single calls must show the slowest ones.
      if (cycle.acquireNs > tally.slowestNs) {
        tally.slowestNs = cycle.acquireNs;
        cycle.isJournaled = true;
      }
    }
    if (cycle.isJournaled) this.writeGrant(cycle);
  }

  /** Call it just before the release. A tallied cycle must not wait after its grant. */
  releasing(cycle: RecordedCycle): void {
    cycle.releasingAtNs = cycle.isJournaled ? this.journal.now() : cycle.grantedAtNs;
    if (cycle.isJournaled) this.writeReleaseCall(cycle);
  }

  released(cycle: RecordedCycle, outcome: ReleaseOutcome["outcome"], reportedNs?: number): void {
    if (this.summarise) this.tally.releasesNs.push(reportedNs ?? this.journal.now() - cycle.releasingAtNs);
    if (outcome !== "released") this.startJournaling(cycle);
    if (cycle.isJournaled) {
      const hold = formatHold(cycle) + formatTook(reportedNs);
      this.journal.recordJson(`"op":"release","phase":"${PHASES[outcome]}","outcome":"${outcome}",${hold}`);
    }
    cycle.grant = undefined;
  }

  /** Records the last tally. */
  close(): void {
    clearInterval(this.timer);
    this.writeTally();
  }

  private sample(): void {
    for (const cycle of this.latest) this.startJournaling(cycle);
    if (this.journal.now() < this.nextTallyAtNs) return;
    this.nextTallyAtNs += TALLY_EVERY_NS;
    this.writeTally();
  }

  /** Journals the steps that a cycle has taken so far, and has it journal the rest. */
  private startJournaling(cycle: RecordedCycle): void {
    if (cycle.isJournaled) return;
    cycle.isJournaled = true;
    if (!cycle.grant) return;
    this.writeGrant(cycle);
    this.writeReleaseCall(cycle);
  }

  private writeGrant(cycle: RecordedCycle): void {
    const fencingToken = cycle.grant?.fencingToken;
    const fence = Number.isFinite(fencingToken) ? `,"fencingToken":${fencingToken}` : "";
    const fields = `${formatHold(cycle)}${fence}${formatTook(cycle.acquireNs)}`;
    this.journal.recordJson(`"op":"acquire","phase":"ok","outcome":"granted",${fields}`, cycle.grantedAtNs);
  }

  private writeReleaseCall(cycle: RecordedCycle): void {
    this.journal.recordJson(`"op":"release","phase":"invoke",${formatHold(cycle)}`, cycle.releasingAtNs);
  }

  private writeTally(): void {
    if (!this.summarise) return;
    const { sinceNs, grants, acquiresNs, releasesNs } = this.tally;
    const atNs = this.journal.now();
    this.tally = emptyTally(atNs);
    const [acquireHdr, releaseHdr] = [this.summarise(acquiresNs).hdr, this.summarise(releasesNs).hdr];
    const detail = { sinceNs, grants, acquireHdr, releaseHdr } satisfies TallyDetail;
    this.journal.record({ op: "tally", phase: "info", atNs, detail });
  }
}

const emptyTally = (sinceNs: number) => ({ sinceNs, grants: 0, slowestNs: 0, acquiresNs: [], releasesNs: [] });
