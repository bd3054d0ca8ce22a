import { capabilitiesOf, indexRound, type RoundIndex } from "../../history/round-index.ts";
import { chosenTtlMs, renewalOf } from "../../lock/checks/hold-commands.ts";
import { holdsOf } from "../../lock/checks/holds.ts";
import { showHarm } from "../../lock/checks/registry.ts";
import { serverKeys } from "../../lock/checks/server-keys.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { faultsToShow } from "../../lock/matrix/judge-cell.ts";
import { tagOf } from "../../results/causes.ts";
import type { CellFault } from "../../results/matrix-schema.ts";
import { findMargins, firstRenewalMsOf, longLease, type Margin, type Renewals } from "./margins.ts";
import { createPlayer, type Player, type Subject } from "./play.ts";
import { type KnownDefect, LONG_JOB, RENEW_EVERY_MS, type Schedule } from "./schedule.ts";
import {
  type Defect,
  type Example,
  isCommandOfLock,
  type SearchOptions,
  search,
  searchAgain,
  type Tried,
} from "./search.ts";
import { contention } from "./strategies.ts";

/** What the process of a search tells the one that started it. */
export interface ExplorerListener {
  /** Comes several times a second: a process that falls silent is stuck in the lock's own code. */
  progress(progress: Progress): void;
  found(defect: Defect): void;
}

export interface Progress {
  /** The schedules so far, counted as in the result. */
  played: number;
  elapsedMs: number;
}

export interface WantedSearch extends Pick<SearchOptions, "seed" | "timeMs" | "schedule"> {
  /** The defect that `schedule` once showed. */
  defect?: KnownDefect | undefined;
  /** True: it is a part of `harness lock`. Then it gets all of its processor time, however long this takes, and measures no margins. */
  isPartOfRun?: boolean | undefined;
}

export interface Explored {
  tried: Tried;
  suspicions: Example[];
  /** Empty where only one schedule was asked for, and in `harness lock`. */
  margins: Margin[];
  /** What the search could not test, or does not count, as sentences. */
  warnings: string[];
  /** Why the lock cannot pass even if no defect was found, as a sentence. */
  doubt: string | undefined;
}

const PROGRESS_EVERY_MS = 100;
const MEASURE_EVERY_MS = 20;
/** After the search, this part of its time is used to find out which faults the lock tolerates. */
const MARGINS_SHARE = 0.3;
/** On a busy machine a search may last this many times as long as it was given, so that it gets its processor time. */
const MAX_SLOWDOWN = 6;

/** The functions of a process that searches in virtual time. */
export class Explorer {
  private readonly trueNowMs: () => number;
  private readonly listener: ExplorerListener;
  /** Has loaded the lock, but has not played a job yet. */
  private prepared: Player | undefined;

  constructor(trueNowMs: () => number, listener: ExplorerListener) {
    this.trueNowMs = trueNowMs;
    this.listener = listener;
  }

  async explore(subject: Subject, wanted: WantedSearch): Promise<Explored> {
    // The time of the search begins when the lock is loaded.
    const playOne = await loadedPlayer(subject);
    const startedMs = this.trueNowMs();
    const before = process.cpuUsage();
    // The processor time counts, not the time on the clock: what a search finds must not depend on how busy the
    // machine is. `cpuUsage` is slow, so it is read only now and then.
    let [processorMs, usedMs, measuredMs] = [0, 0, startedMs];
    const elapsedMs = () => {
      const trueMs = this.trueNowMs();
      if (trueMs - measuredMs < MEASURE_EVERY_MS) return usedMs;
      measuredMs = trueMs;
      const { user, system } = process.cpuUsage(before);
      processorMs = (user + system) / 1_000;
      usedMs = Math.max(processorMs, wanted.isPartOfRun ? 0 : (trueMs - startedMs) / MAX_SLOWDOWN);
      return usedMs;
    };
    const suspicions: Example[] = [];
    // The longest TTL that the lock gave its key, if the lock chooses the TTL itself.
    let leaseMs = 0;
    let doubt: string | undefined;
    let [played, progressAtMs] = [0, 0];
    const play = async (schedule: Schedule) => {
      const outcome = await playOne(schedule);
      doubt ??= outcome?.checkError;
      if (outcome && !schedule.ttlMs) leaseMs = Math.max(leaseMs, ownLeaseMs(indexRound(outcome.round)));
      const nowMs = elapsedMs();
      if (nowMs - progressAtMs > PROGRESS_EVERY_MS) {
        progressAtMs = nowMs;
        this.listener.progress({ played, elapsedMs: nowMs });
      }
      return outcome;
    };
    const { renewal, firstRenewalMs, warnings } = await observeRenewal(subject.lock, play);
    const calm = await observeWithoutFaults(subject.lock, play);
    doubt ??= calm.doubt;
    if (calm.warning) warnings.push(calm.warning);
    const capabilities = { ...subject.lock.capabilities, renewal: renewal === "unknown" ? "none" : renewal };
    const options: SearchOptions = {
      ...wanted,
      lock: { ...subject.lock, capabilities },
      elapsedMs,
      onTried(schedules) {
        played = schedules;
      },
      onDefect: this.listener.found,
      onSuspicion: wanted.isPartOfRun ? undefined : (suspicion) => suspicions.push(suspicion),
      play,
    };
    const tried = await (wanted.defect ? searchAgain(wanted.defect, options) : search(options));
    this.listener.progress({ played, elapsedMs: elapsedMs() });
    if (wanted.schedule || wanted.isPartOfRun) return { tried, suspicions, margins: [], warnings, doubt };
    if (processorMs < wanted.timeMs) warnings.push(tooBusy(processorMs, wanted.timeMs));
    const endsMs = elapsedMs() + MARGINS_SHARE * wanted.timeMs;
    const breaks = async (schedule: Schedule) => (await play(schedule))?.broke ?? false;
    let isCutShort = false;
    const margins = await findMargins({ renewal, firstRenewalMs }, breaks, () => (isCutShort = elapsedMs() > endsMs));
    if (isCutShort) warnings.push(MARGINS_MISSING);
    return { tried, suspicions, margins: [...margins, ...longLease(leaseMs)], warnings, doubt };
  }

  /** Loads the lock for the next `confirm`. */
  async prepare(subject: Subject): Promise<void> {
    this.prepared = await loadedPlayer(subject);
  }

  /** Plays the schedule of a defect, and says when its faults lasted. Undefined: the defect did not happen again. */
  async confirm(subject: Subject, { schedule, tag, findings, inherent }: Defect): Promise<CellFault[] | undefined> {
    const play = this.prepared ?? createPlayer(subject);
    this.prepared = undefined;
    const played = await play(schedule);
    const tags = findings.map(tagOf);
    const again = played?.findings.filter((one) => tags.includes(tagOf(one)) && (inherent || !one.inherent)) ?? [];
    if (!played || !again.map(tagOf).includes(tag) || !(inherent || showHarm(again))) return undefined;
    return faultsToShow([played.round], Number.POSITIVE_INFINITY);
  }
}

async function loadedPlayer(subject: Subject): Promise<Player> {
  const play = createPlayer(subject);
  await play({ ...LONG_JOB, jobs: [] });
  return play;
}

const tooBusy = (usedMs: number, wantedMs: number): string =>
  `The machine was busy: the search got only ${Math.floor((100 * usedMs) / wantedMs)} % of its processor time. So it tried fewer schedules than usual.`;

const MARGINS_MISSING = "The time was too short to measure everything that the lock tolerates. More --time helps.";

const ownLeaseMs = (index: RoundIndex): number => (capabilitiesOf(index).choosesTtl ? (chosenTtlMs(index) ?? 0) : 0);

/** Plays jobs without any fault. A search finds little in a lock that never frees its key, or whose commands it does not see. */
async function observeWithoutFaults(
  lock: MatrixLock,
  play: SearchOptions["play"],
): Promise<{ doubt?: string; warning?: string }> {
  const index = indexRound((await play(contention(lock)))!.round);
  const releases = index.armRound.events.filter(({ op, phase }) => op === "release" && phase !== "invoke");
  if (releases.length === 0) return {};
  if (releases.every(({ error }) => error !== undefined))
    return { doubt: `Without any fault, each release of the lock ended with an error: ${releases[0]!.error}` };
  if (index.trace.some(isCommandOfLock) || capabilitiesOf(index).lease === "connection") return {};
  const namesKeys = index.trace.some(({ detail }) => detail?.kind === "watching");
  return namesKeys ? { doubt: WRONG_KEYS } : { warning: KEYS_NOT_KNOWN };
}

const WRONG_KEYS =
  "The lock was granted, but Redis got no command for a key that `redisKeys` names. Make it name the keys that the lock writes.";

const KEYS_NOT_KNOWN =
  "The keys of this lock in Redis are not known. So no fault was aimed at its commands, and the checks did not judge them.";

/** Plays one job that outlives the lease. This shows whether the lock renews itself, and whether it can tell the job of a loss. */
async function observeRenewal(
  { capabilities }: MatrixLock,
  play: SearchOptions["play"],
): Promise<Renewals & { warnings: string[] }> {
  if (capabilities.renewal === "manual") return { renewal: "manual", firstRenewalMs: RENEW_EVERY_MS, warnings: [] };
  const index = indexRound((await play(LONG_JOB))!.round);
  const { choosesTtl, tellsLoss } = capabilitiesOf(index);
  const holds = holdsOf(index);
  const renewal = renewalOf(index);
  if (holds.length === 0) return { renewal, warnings: [] };
  if (renewal === "none" && choosesTtl && serverKeys(index).storedKeys.length === 0)
    return { renewal: "unknown", warnings: [RENEWAL_NOT_KNOWN] };
  const canTell = tellsLoss || holds.some(({ acquire }) => acquire.end.detail?.watchesLease === true);
  const firstRenewalMs = renewal === "auto" ? firstRenewalMsOf(index, holds[0]!) : undefined;
  return { renewal, firstRenewalMs, warnings: renewal === "auto" && !canTell ? [LOSS_NOT_TOLD] : [] };
}

const RENEWAL_NOT_KNOWN =
  "It is not known whether this lock renews its key, because the key is not a string. So its renewals were not tested. " +
  'If the lock renews itself, declare `capabilities: { renewal: "auto" }`.';

const LOSS_NOT_TOLD =
  "This lock renews its key, but cannot tell a job that the lock is lost. If a worker does not reach Redis for longer than the lease, " +
  "its job goes on while another worker has the lock. The search does not count this. To prevent it, give the work an AbortSignal, and " +
  "abort it when no renewal has succeeded for nearly a lease. Then the search tests this, too.";
