import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { loadStartNs } from "../../history/fault-windows.ts";
import { indexRound } from "../../history/round-index.ts";
import { classOf, showHarm } from "../../lock/checks/registry.ts";
import { senderOfCommand } from "../../lock/checks/trace-senders.ts";
import { type Cause, groupByCause, tagOf } from "../../results/causes.ts";
import { isSameMistake, mayHaveReason, outlivedLease, type Seen } from "./same-mistake.ts";
import { type KnownDefect, type Schedule, stepsOf, withOwnKeys } from "./schedule.ts";
import { type FindAgain, hasFewSteps, isReliable, shrink, shrinkForReplay } from "./shrink.ts";
import { aimedAt, contention, drawSchedule, type Holder, type Moment, provoke, varySchedule } from "./strategies.ts";

/** What came of one schedule. */
export interface Played {
  /** What the checks found; `inherent`: it does not speak against the lock. */
  findings: readonly Finding[];
  round: ArmRound;
}

/** A way in which the lock breaks a promise, in the smallest schedule that shows it. */
export interface Defect {
  /** `exclusion: broken promise`: the finding that the other findings follow from. */
  tag: string;
  /** Every lock has this limit. */
  inherent: boolean;
  /** The findings of this defect in `schedule`. They have one cause. */
  findings: readonly Finding[];
  schedule: Schedule;
  /** How many faults `schedule` had before it was shrunk. */
  faultsBefore: number;
  /** The number of the first schedule that showed the defect. */
  foundAfter: number;
  foundAfterMs: number;
  shrunkInMs: number;
  /** True: with slightly other timing, the schedule did not always show the defect. So a real run may miss it. */
  needsExactTiming: boolean;
}

/** Findings of one cause, and a schedule that has them. */
export type Example = Pick<Defect, "tag" | "schedule" | "findings">;

/** How much was tried by now. */
export interface Tried {
  schedules: number;
  /** Orders in which the key went from one worker to the next, and how each call ended. */
  takeOverOrders: number;
  /** Number of the schedule that showed the last new order. */
  lastNewOrder: number;
}

export interface SearchOptions {
  lock: ScenarioLock;
  seed: number;
  /** Only this one is played, in place of those that are drawn. */
  schedule?: Schedule | undefined;
  /** Undefined: there can be no such schedule, since its faults get in each other's way. */
  play(schedule: Schedule): Promise<Played | undefined>;
  /** Called with the number of each schedule that counts as tried. Those that only shrink a defect do not count. */
  onTried?(schedules: number): void;
  /** Called for each new defect. A defect comes again if a better schedule is found for it. */
  onDefect(defect: Defect): void;
  /** Called at the end, for each kind of command that looked wrong, but did no harm in any schedule. */
  onSuspicion?: ((suspicion: Example) => void) | undefined;
  /** How long to search. What was found is still shrunk after this time. */
  timeMs: number;
  /** If this is set, the search ends after so many schedules, but not before the last aimed one. The time does not end it. */
  schedules?: number | undefined;
  elapsedMs(): number;
}

/** How many schedules that showed a new order are kept, to vary them later. */
const MAX_KEPT = 200;
/** At most this many schedules test whether one suspicion leads to harm. */
const MAX_PROVOCATIONS = 60;
/** For a defect that needs exact timing or many steps, at most this many later schedules are tested as a replacement. A long schedule is tested only in the first quarter of these tries. */
const MAX_CANDIDATES = 20;
/** To shrink one defect takes far less than this, unless the lock floods Redis with commands, ms. */
const MAX_SHRINK_MS = 3_000;

/**
 * Plays one schedule after the other, and shrinks each that shows a defect of a new kind. The aimed schedules come first: each has
 * a fault at one step of the lock. Then random schedules take turns with provocations, which test whether a suspicion leads to harm.
 */
export async function search(options: SearchOptions): Promise<Tried> {
  const { lock, seed, schedule: only, play, onTried, timeMs, schedules, elapsedMs } = options;
  const found = new Findings(options);
  const orders = new Set<string>();
  const kept: Schedule[] = [];
  const commands = new Set<string>();
  const tried: Tried = { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 };
  const nextSchedule = (draws: number, random: RandomStream): Schedule => {
    const variesKept = kept.length > 0 && draws % 3 === 2;
    const names = [...commands];
    return variesKept ? varySchedule(random.pick(kept), random, lock, names) : drawSchedule(random, lock, names);
  };
  const aimedLeft = only ? [only] : await aimedSchedules(options);
  const goesOn = () =>
    schedules === undefined ? elapsedMs() < timeMs : aimedLeft.length > 0 || tried.schedules < schedules;
  for (let draws = 0; draws === 0 || (!only && goesOn()); draws++) {
    const random = randomStream(seed, "schedule", draws);
    const aimed = aimedLeft.shift();
    if (!aimed) await found.reportWaiting();
    const provocation = !aimed && draws % 2 === 1 ? found.provocations.pop() : undefined;
    const next = aimed ?? provocation ?? nextSchedule(draws, random);
    const schedule = lock.capabilities.oncePerKey ? withOwnKeys(next) : next;
    const played = await play(schedule);
    if (!played) continue;
    tried.schedules += 1;
    onTried?.(tried.schedules);
    for (const event of played.round.events) if (isCommandOfLock(event)) commands.add(nameOfCommand(event));
    await found.collect(schedule, played, tried.schedules);
    // A provocation adds many jobs. If it were provoked or varied again, schedules would keep growing.
    if (provocation) continue;
    found.planProvocations(schedule, played, random);
    const order = takeOverOrder(played.round);
    if (orders.has(order) || !order.includes("granted")) continue;
    orders.add(order);
    tried.takeOverOrders = orders.size;
    tried.lastNewOrder = tried.schedules;
    // Aimed schedules take long to play, and so would their variants.
    if (!aimed) kept.push(schedule);
    if (kept.length > MAX_KEPT) kept.shift();
  }
  await found.reportWaiting();
  await found.reportSuspicions();
  return tried;
}

/** A test plays at most this many schedules, so that it ends within a minute. */
const MAX_SCHEDULES_AGAIN = 500;

/**
 * Plays the schedule of a known defect. Its faults wait for the commands and times of the lock as it was then. So a changed lock can keep
 * the mistake, and pass the schedule. Then the search that found the defect runs again, and only this defect counts.
 */
export async function searchAgain({ tag, seed, foundAfter }: KnownDefect, options: SearchOptions): Promise<Tried> {
  let isShown = false;
  const first = await search({
    ...options,
    onDefect(defect) {
      isShown ||= !defect.inherent;
      options.onDefect(defect);
    },
  });
  if (isShown) return first;
  return await search({
    ...options,
    seed,
    schedule: undefined,
    // Other commands change the order of the schedules, so the defect may come later than before.
    schedules: Math.min(2 * foundAfter, MAX_SCHEDULES_AGAIN),
    onDefect(defect) {
      if (mistakeOf(defect.tag) === mistakeOf(tag) && !defect.inherent) options.onDefect(defect);
    },
    onSuspicion: undefined,
  });
}

/** The classes of `ownership` differ only in the command that changed the key of another worker. */
const mistakeOf = (tag: string): string => (tag.startsWith("ownership: ") ? "ownership" : tag);

/** A proven cause, and when it was found. */
interface Found extends Seen, Pick<Defect, "inherent" | "foundAfter" | "foundAfterMs"> {
  kind: string;
}

/** A defect that was reported. */
interface Reported {
  defect: Defect;
  seen: Seen;
  /** How many later schedules were tested as a replacement. */
  candidates: number;
}

/** What a search has found so far. */
class Findings {
  /** Schedules that are still to show whether a suspicion leads to harm, or whether a defect has a better schedule. */
  readonly provocations: Schedule[] = [];
  private readonly options: SearchOptions;
  /** By kind. */
  private readonly reported = new Map<string, Reported>();
  /** Harm without a known reason waits for the end of the aimed schedules, since one of them may show the reason. Undefined after the last one. */
  private waiting: Found[] | undefined = [];
  private readonly suspicions = new Map<string, Seen>();
  /** How many provocations each kind has had. */
  private readonly provoked = new Map<string, number>();

  constructor(options: SearchOptions) {
    this.options = options;
  }

  /** Reports the new defects of a schedule, and remembers its new suspicions. */
  async collect(schedule: Schedule, played: Played, foundAfter: number): Promise<void> {
    for (const cause of groupByCause(played.findings, classOf)) {
      const seen = seenOf(cause, schedule, played);
      if (!this.isProven(cause, played)) {
        if (!showHarm(seen.findings) && !this.suspicions.has(seen.tag)) this.suspicions.set(seen.tag, seen);
        continue;
      }
      const { inherent } = cause;
      const found = { kind: kindOf(cause), inherent, foundAfter, foundAfterMs: this.options.elapsedMs(), ...seen };
      if (this.waiting && !inherent && mayHaveReason(seen)) this.waiting.push(found);
      else await this.report(found);
    }
  }

  async reportWaiting(): Promise<void> {
    const { waiting = [] } = this;
    this.waiting = undefined;
    for (const found of waiting.sort((a, b) => rankOf(a) - rankOf(b))) await this.report(found);
  }

  /** Reports a new defect, or a better schedule for a defect that needed exact timing or many steps. */
  private async report({ kind, inherent, foundAfter, foundAfterMs, ...seen }: Found): Promise<void> {
    const { schedule: given, elapsedMs, onDefect } = this.options;
    const known = this.reported.get(kind);
    const isAlreadyReported = (one: Seen) =>
      inherent
        ? outlivedLease(one) &&
          [...this.reported.values()].some(({ defect, seen }) => defect.inherent && outlivedLease(seen))
        : this.mistakes(kind).some((other) => isSameMistake(one, other));
    if ((known && (inherent || !isWeak(known.defect))) || isAlreadyReported(seen)) return;
    const findAgain = this.finderOf((cause, played) => kindOf(cause) === kind && this.isProven(cause, played));
    if (known && known.candidates >= (hasFewSteps(seen) ? MAX_CANDIDATES : MAX_CANDIDATES / 4)) return;
    if (known) known.candidates += 1;
    if (known && !(await isReliable(seen, findAgain))) return;
    const findSmaller: FindAgain<Seen> = async (schedule) => {
      const again = await findAgain(schedule);
      return again && showsAsMuch(again, seen) ? again : undefined;
    };
    const startedMs = elapsedMs();
    const { round, ...small } = given
      ? { ...seen, needsExactTiming: false }
      : await shrinkForReplay(seen, findSmaller, () => elapsedMs() > startedMs + MAX_SHRINK_MS);
    const shrunkInMs = elapsedMs() - startedMs;
    const firstSeen = known?.defect ?? { inherent, foundAfter, foundAfterMs };
    const defect = { ...firstSeen, ...small, faultsBefore: seen.schedule.faults.length, shrunkInMs };
    const shrunk = { round, ...small };
    if (known ? !isBetter(defect, known.defect) : isAlreadyReported(shrunk)) return;
    this.reported.set(kind, { defect, seen: shrunk, candidates: known?.candidates ?? 0 });
    onDefect(defect);
  }

  /** The defects so far that count against the lock, except one. */
  private mistakes(exceptKind?: string): Seen[] {
    return [...this.reported].flatMap(([kind, { defect, seen }]) =>
      defect.inherent || kind === exceptKind ? [] : [seen],
    );
  }

  /** A suspicion counts as a defect only if it led to harm. Harm that a known defect in the same schedule explains proves nothing. */
  private isProven(cause: Cause, played: Played): boolean {
    if (cause.inherent) return true;
    const others = played.findings.filter((finding) => finding !== cause.root);
    const explained = groupByCause(others, classOf)
      .filter((other) => this.reported.has(kindOf(other)) && !cause.findings.includes(other.root))
      .flatMap(({ findings }) => findings);
    return showHarm(findingsOf(cause, played).filter((finding) => !explained.includes(finding)));
  }

  /** Plans schedules in which another worker asks for the key at a suspicious moment. The lock might let it in. */
  planProvocations(schedule: Schedule, played: Played, random: RandomStream): void {
    for (const cause of groupByCause(played.findings, classOf)) {
      const kind = kindOf(cause);
      const count = this.provoked.get(kind) ?? 0;
      const known = cause.inherent ? undefined : this.reported.get(kind);
      const isSettled = known ? !isWeak(known.defect) : !cause.inherent && this.isProven(cause, played);
      if (count >= MAX_PROVOCATIONS || isSettled) continue;
      const moments = momentsOf(findingsOf(cause, played), played.round);
      const provoking = moments.flatMap((moment) => provoke(schedule, moment, random));
      this.provoked.set(kind, count + provoking.length);
      // The last ones are played first, and a suspicion leads to a defect more often than a limit does.
      if (cause.inherent) this.provocations.unshift(...provoking);
      else this.provocations.push(...provoking);
    }
  }

  async reportSuspicions(): Promise<void> {
    const { schedule: given, timeMs, elapsedMs, onSuspicion } = this.options;
    if (!onSuspicion) return;
    const checks = this.mistakes().flatMap(({ findings }) => findings.map(({ check }) => check));
    const endsMs = elapsedMs() + timeMs / 4;
    for (const [tag, seen] of this.suspicions) {
      // A defect says more than a suspicion of the same check.
      if (seen.findings.some(({ check }) => checks.includes(check))) continue;
      const findAgain = this.finderOf(({ root }) => tagOf(root) === tag);
      const { schedule, findings } = await shrink(seen, async (smaller) =>
        given || elapsedMs() > endsMs ? undefined : await findAgain(smaller),
      );
      onSuspicion({ tag, schedule, findings });
    }
  }

  private finderOf(isSame: (cause: Cause, played: Played) => boolean): FindAgain<Seen> {
    return async (schedule) => {
      const played = await this.options.play(schedule);
      const same = played && groupByCause(played.findings, classOf).find((cause) => isSame(cause, played));
      return same && seenOf(same, schedule, played);
    };
  }
}

const seenOf = (cause: Cause, schedule: Schedule, played: Played): Seen => ({
  tag: tagOf(cause.root),
  findings: findingsOf(cause, played),
  schedule,
  round: played.round,
});

/** Two holders of one key show a late grant better than a late write does. So such a schedule is kept, unless the smaller one has fewer steps. */
function showsAsMuch(smaller: Seen, first: Seen): boolean {
  const has = ({ findings }: Seen, name: string) => findings.some(({ check }) => check === name);
  const hasOnlyLateWrite = has(first, "exclusion") && !has(smaller, "exclusion") && has(smaller, "late effects");
  return !hasOnlyLateWrite || stepsOf(smaller.schedule).length < stepsOf(first.schedule).length;
}

const isWeak = (defect: Defect): boolean => defect.needsExactTiming || !hasFewSteps(defect);

const isBetter = (one: Defect, other: Defect): boolean =>
  !one.needsExactTiming && (other.needsExactTiming || stepsOf(one.schedule).length < stepsOf(other.schedule).length);

/** The lowest rank is reported first. `worker-stop` ranks later, because a real run on a busy machine may excuse its findings. */
const rankOf = ({ schedule }: Seen): number =>
  stepsOf(schedule).length + (schedule.faults.some(({ plan }) => plan.startsWith("worker-stop")) ? 0.5 : 0);

/** The same finding is a limit of all locks under some faults, and a defect under others. The limit must not hide the defect. */
const kindOf = ({ root, inherent }: Cause): string => `${tagOf(root)} ${inherent}`;

/** Plays the lock once without faults, and makes schedules with a fault at each of the commands that it sent. */
async function aimedSchedules({ lock, play }: SearchOptions): Promise<Schedule[]> {
  const schedule = contention(lock);
  const played = await play(schedule);
  const holder = played && holderIn(played.round);
  return holder ? [...aimedAt(holder, schedule, lock)] : [schedule];
}

function holderIn(round: ArmRound): Holder | undefined {
  const {
    worker,
    key,
    execution = "",
    atNs: grantedNs = 0,
  } = round.events.find(({ op, phase }) => op === "acquire" && phase === "ok") ?? {};
  if (worker === undefined) return undefined;
  const index = indexRound(round);
  const releasedNs = index.executions.get(execution)?.releases[0]?.end?.atNs ?? Number.POSITIVE_INFINITY;
  const sent = index.trace.filter((event) => isCommandOfLock(event) && event.key === key && event.atNs <= releasedNs);
  const known = sent.filter((event) => senderOfCommand(index, event) === worker);
  // The checks know no senders if the key is a hash or a set. Then the connections that asked before the first grant count.
  const connectionOf = ({ detail }: HistoryEvent) => `${detail?.node} ${detail?.client}`;
  const ofAcquire = sent.filter(({ atNs }) => atNs <= grantedNs).map(connectionOf);
  const own = known.length > 0 ? known : sent.filter((event) => ofAcquire.includes(connectionOf(event)));
  const commands = own.map((event) => ({
    name: nameOfCommand(event),
    atMs: Math.floor((event.atNs - loadStartNs(index)) / 1e6),
  }));
  return { worker, commands };
}

/** The moments at which another worker should ask for the key: the end of the lease, or else the last two events of the evidence. */
function momentsOf([finding]: readonly Finding[], { events }: ArmRound): Moment[] {
  const startNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
  const evidence = finding?.evidence ?? [];
  const lease = evidence.find(({ promiseEndsAtNs }) => promiseEndsAtNs !== undefined);
  const moments = lease ? [{ atNs: lease.promiseEndsAtNs!, detail: undefined }] : evidence.slice(-2);
  return moments.map(({ atNs, detail }) => {
    const holders = new Set<string | undefined>();
    for (const { op, phase, job, atNs: thenNs } of events) {
      if (thenNs > atNs) break;
      if (op === "acquire" && phase === "ok") holders.add(job);
      if (op === "release" && phase === "invoke") holders.delete(job);
    }
    const { command, worker } = (detail ?? {}) as { command?: string; worker?: number };
    const sent = command === undefined || worker === undefined ? undefined : { command, worker };
    return { atMs: Math.max(0, Math.floor((atNs - startNs) / 1e6)), holders, sent };
  });
}

const findingsOf = (cause: Cause, { findings }: Played) =>
  findings.filter((finding) => cause.findings.some((other) => other === finding));

/** True for a command that the lock sent for one of its keys. */
export const isCommandOfLock = ({ op, key, detail }: HistoryEvent): boolean =>
  op === "trace" &&
  key !== undefined &&
  detail?.kind === "command" &&
  detail.client !== "lua" &&
  detail.client !== "fault";

/** `EVAL` stands for scripts sent by their hash, too. */
const nameOfCommand = ({ detail }: HistoryEvent): string =>
  detail?.command === "EVALSHA" ? "EVAL" : String(detail?.command);

/** Who got the key after whom, and how each call ended, without the times. */
const takeOverOrder = ({ events }: ArmRound): string =>
  events
    .filter(({ op, phase }) => phase !== "invoke" && ["acquire", "release", "lost", "extend"].includes(op))
    .map(({ op, worker, outcome }) => `${op}${worker}${outcome}`)
    .join(" ");
