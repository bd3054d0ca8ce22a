import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import { loadStartNs } from "../../history/fault-windows.ts";
import { capabilitiesOf, indexRound, type RoundIndex } from "../../history/round-index.ts";
import { tagOf } from "../../results/causes.ts";
import type { CellFault } from "../../results/matrix-schema.ts";
import { chosenTtlMs, renewalOf } from "../checks/hold-commands.ts";
import { holdsOf } from "../checks/holds.ts";
import { serverKeys } from "../checks/server-keys.ts";
import { senderOfCommand } from "../checks/trace-senders.ts";
import { faultsToShow } from "../matrix/judge-cell.ts";
import { contention, type Holder } from "./aimed-schedules.ts";
import type { Judged, Player } from "./play.ts";
import type { SuspiciousMoment } from "./random-schedules.ts";
import { LONG_JOB } from "./schedule.ts";

// What the search needs to know of a history. The events themselves stay in the process that ran the schedule.

export interface Outcome extends Omit<Judged, "round"> {
  /** Who got the key after whom, and how each call ended. Undefined: nobody got it. */
  order: string | undefined;
  /** The names of the commands that the lock sent. */
  commands: string[];
  /** For the tag of each finding and warning: when another worker should ask for the key. */
  moments: Record<string, SuspiciousMoment[]>;
  /** When the faults lasted, for the picture of a finding. */
  faults: CellFault[];
}

export function outcomeOf({ round, ...judged }: Judged): Outcome {
  const { findings, warnings } = judged;
  return {
    order: takeOverOrder(round),
    commands: [...new Set(commandsOf(indexRound(round)).map(nameOfCommand))],
    moments: Object.fromEntries([...findings, ...warnings].map((one) => [tagOf(one), momentsOf(one, round)])),
    faults: findings.length === 0 ? [] : faultsToShow([round], Number.POSITIVE_INFINITY),
    ...judged,
  };
}

/** What a lock shows without any fault. The schedules of the search are made from this. */
export interface Observed {
  /** Who renews the lock while a job runs. */
  renewal: LockCapabilities["renewal"] | "unknown";
  /** Undefined: nobody got the lock. */
  holder: Holder | undefined;
  /** The TTL that the lock gave its key, if it chooses the TTL itself. Otherwise 0. */
  ownLeaseMs: number;
  /** What the search cannot test, as sentences. */
  warnings: string[];
  /** Why the lock cannot pass even if no defect is found. */
  doubt: string | undefined;
}

export async function observe(lock: ScenarioLock, play: Player): Promise<Observed> {
  const { renewal, warnings } = await observeRenewal(lock, play);
  const index = indexRound((await play(contention(withRenewal(lock, renewal))))!.round);
  const { doubt, warning } = gapsOf(index);
  return {
    renewal,
    holder: holderIn(index),
    ownLeaseMs: capabilitiesOf(index).choosesTtl ? (chosenTtlMs(index) ?? 0) : 0,
    warnings: warning ? [...warnings, warning] : warnings,
    doubt,
  };
}

export const withRenewal = (lock: ScenarioLock, renewal: Observed["renewal"]): ScenarioLock => ({
  ...lock,
  capabilities: { ...lock.capabilities, renewal: renewal === "unknown" ? "none" : renewal },
});

/** A search finds little in a lock that never frees its key, or whose commands it does not see. */
export function gapsOf(index: RoundIndex): { doubt?: string; warning?: string } {
  const releases = index.armRound.events.filter(({ op, phase }) => op === "release" && phase !== "invoke");
  if (releases.length === 0) return {};
  if (releases.every(({ error }) => error !== undefined))
    return { doubt: `Without any fault, each release of the lock ended with an error: ${releases[0]!.error}` };
  if (commandsOf(index).length > 0 || capabilitiesOf(index).lease === "connection") return {};
  const namesKeys = index.trace.some(({ detail }) => detail?.kind === "watching");
  return namesKeys ? { doubt: WRONG_KEYS } : { warning: KEYS_NOT_KNOWN };
}

const WRONG_KEYS =
  "The lock was granted, but Redis got no command for a key that `redisKeys` names. Make it name the keys that the lock writes.";

const KEYS_NOT_KNOWN =
  "The keys of this lock in Redis are not known. So no fault was aimed at its commands, and the checks did not judge them.";

/** Runs one job that outlives the lease. This shows whether the lock renews itself, and whether it can tell the job of a loss. */
async function observeRenewal(lock: ScenarioLock, play: Player): Promise<Pick<Observed, "renewal" | "warnings">> {
  if (lock.capabilities.renewal === "manual") return { renewal: "manual", warnings: [] };
  const index = indexRound((await play(LONG_JOB))!.round);
  const { choosesTtl, tellsLoss } = capabilitiesOf(index);
  const holds = holdsOf(index);
  const renewal = renewalOf(index);
  if (holds.length === 0) return { renewal, warnings: [] };
  if (renewal === "none" && choosesTtl && serverKeys(index).storedKeys.length === 0)
    return { renewal: "unknown", warnings: [RENEWAL_NOT_KNOWN] };
  const canTell = tellsLoss || holds.some(({ acquire }) => acquire.end.detail?.watchesLease === true);
  return { renewal, warnings: renewal === "auto" && !canTell ? [LOSS_NOT_TOLD] : [] };
}

const RENEWAL_NOT_KNOWN =
  "It is not known whether this lock renews its key, because the key is not a string. So its renewals were not tested. " +
  'If the lock renews itself, declare `capabilities: { renewal: "auto" }`.';

const LOSS_NOT_TOLD =
  "This lock renews its key, but cannot tell a job that the lock is lost. Give the work an AbortSignal, and abort it when no renewal " +
  "has succeeded for nearly a lease. Then the search tests this, too.";

export function holderIn(index: RoundIndex): Holder | undefined {
  const grant = index.armRound.events.find(({ op, phase }) => op === "acquire" && phase === "ok");
  if (!grant) return undefined;
  const { worker, key, execution = "" } = grant;
  const releasedNs = index.executions.get(execution)?.releases[0]?.end?.atNs ?? Number.POSITIVE_INFINITY;
  const sent = commandsOf(index).filter((event) => event.key === key && event.atNs <= releasedNs);
  const known = sent.filter((event) => senderOfCommand(index, event) === worker);
  // The checks know no senders if the key is a hash or a set. Then the connections that asked before the first grant count.
  const connectionOf = ({ detail }: HistoryEvent) => `${detail?.node} ${detail?.client}`;
  const ofAcquire = sent.filter(({ atNs }) => atNs <= grant.atNs).map(connectionOf);
  const own = known.length > 0 ? known : sent.filter((event) => ofAcquire.includes(connectionOf(event)));
  const commands = own.map((event) => ({
    name: nameOfCommand(event),
    atMs: Math.floor((event.atNs - loadStartNs(index)) / 1e6),
  }));
  return { worker, commands, longestTtlMs: Math.max(0, ...index.trace.map(expiryMsOf)) };
}

function expiryMsOf({ detail }: HistoryEvent): number {
  const unitMs = { EXPIRE: 1_000, PEXPIRE: 1 }[String(detail?.command)] ?? 0;
  return unitMs * Number((detail?.args as string[] | undefined)?.[1]) || 0;
}

/** The end of the lease, or else the last two events of the evidence. */
function momentsOf({ evidence }: Finding, round: ArmRound): SuspiciousMoment[] {
  const startNs = loadStartNs(indexRound(round));
  const lease = evidence.find(({ promiseEndsAtNs }) => promiseEndsAtNs !== undefined);
  const moments = lease ? [{ atNs: lease.promiseEndsAtNs!, detail: undefined }] : evidence.slice(-2);
  return moments.map(({ atNs, detail }) => {
    const holders = new Set<string>();
    for (const { op, phase, job = "", atNs: thenNs } of round.events) {
      if (thenNs > atNs) break;
      if (op === "acquire" && phase === "ok") holders.add(job);
      if (op === "release" && phase === "invoke") holders.delete(job);
    }
    const { command, worker } = (detail ?? {}) as { command?: string; worker?: number };
    const sent = command === undefined || worker === undefined ? undefined : { command, worker };
    return { atMs: Math.max(0, Math.floor((atNs - startNs) / 1e6)), holders: [...holders], sent };
  });
}

/** The commands that the lock sent for its keys, without those inside scripts. */
const commandsOf = ({ trace }: RoundIndex): HistoryEvent[] =>
  trace.filter(
    ({ key, detail }) =>
      key !== undefined && detail?.kind === "command" && detail.client !== "lua" && detail.client !== "fault",
  );

/** `EVAL` stands for scripts sent by their hash, too. */
const nameOfCommand = ({ detail }: HistoryEvent): string =>
  detail?.command === "EVALSHA" ? "EVAL" : String(detail?.command);

function takeOverOrder({ events }: ArmRound): string | undefined {
  let order = "";
  for (const { op, phase, worker, outcome } of events) {
    if (phase !== "invoke" && (op === "acquire" || op === "release" || op === "lost" || op === "extend"))
      order += `${op}${worker}${outcome} `;
  }
  return order.includes("granted") ? order : undefined;
}
