import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { loadStartNs } from "../../lock/checks/fault-windows.ts";
import { classOf, showHarm } from "../../lock/checks/registry.ts";
import { indexRound } from "../../lock/checks/round-index.ts";
import { senderOfCommand } from "../../lock/checks/trace-senders.ts";
import { type Cause, groupByCause, tagOf } from "../../results/causes.ts";
import { type Schedule, smallerThan, withOtherTiming, withOwnKeys } from "./schedule.ts";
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
  /** Faults of the schedule in which it was seen first. */
  faultsBefore: number;
  /** Number of that schedule. */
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
  /** Called for each new defect. A defect that needs exact timing comes a second time if a reliable schedule is found for it. */
  onDefect(defect: Defect): void;
  /** Called at the end, for each kind of command that looked wrong, but did no harm in any schedule. */
  onSuspicion?: ((suspicion: Example) => void) | undefined;
  /** How long to search. To shrink what was found may take a quarter of this time more. */
  timeMs: number;
  elapsedMs(): number;
}

/** How many schedules that showed a new order are kept, to go on from. */
const MAX_KEPT = 200;
/** At most this many schedules test whether one suspicion leads to harm. */
const MAX_PROVOCATIONS = 60;
/** A schedule is reliable if it shows its defect with this many other timings, too. */
const OTHER_TIMINGS = 4;
/** For a defect that needs exact timing, at most this many later schedules are tested for reliability. */
const MAX_CANDIDATES = 12;

/**
 * Plays one schedule after the other, and shrinks each that shows a defect of a new kind. The aimed schedules come first: each has
 * a fault at one step of the lock. Then random schedules take turns with provocations, which test whether a suspicion leads to harm.
 */
export async function search(options: SearchOptions): Promise<Tried> {
  const { lock, seed, schedule: only, play, onTried, timeMs, elapsedMs } = options;
  const found = new Findings(options);
  const orders = new Set<string>();
  const kept: Schedule[] = [];
  const commands = new Set<string>();
  const tried: Tried = { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 };
  const nextSchedule = (draws: number, random: RandomStream): Schedule => {
    const goesOn = kept.length > 0 && draws % 3 === 2;
    const names = [...commands];
    return goesOn ? varySchedule(random.pick(kept), random, lock, names) : drawSchedule(random, lock, names);
  };
  const first = only ? [only] : await aimedSchedules(options);
  for (let draws = 0; draws === 0 || (!only && elapsedMs() < timeMs); draws++) {
    const random = randomStream(seed, "schedule", draws);
    const aimed = first.shift();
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
  await found.reportSuspicions();
  return tried;
}

/** What a search has found so far. */
class Findings {
  /** Schedules that are still to show whether a suspicion leads to harm. */
  readonly provocations: Schedule[] = [];
  private readonly options: SearchOptions;
  private readonly defects = new Set<string>();
  /** The defects that need exact timing, by their kind, and how many other schedules have shown them. */
  private readonly unreliable = new Map<string, { defect: Defect; candidates: number }>();
  /** The checks and tags of all findings that belong to a defect. */
  private readonly reported = new Set<string>();
  private readonly suspicions = new Map<string, Example>();
  /** How many provocations each tag has had. */
  private readonly provoked = new Map<string, number>();

  constructor(options: SearchOptions) {
    this.options = options;
  }

  /** Reports the new defects of a schedule, and remembers its new suspicions. */
  async collect(schedule: Schedule, played: Played, foundAfter: number): Promise<void> {
    const { elapsedMs, onDefect } = this.options;
    for (const cause of groupByCause(played.findings, classOf)) {
      const { root, inherent } = cause;
      const seen = { tag: tagOf(root), schedule, findings: findingsOf(cause, played) };
      if (!isProvenBy(cause, played)) {
        if (!this.suspicions.has(seen.tag)) this.suspicions.set(seen.tag, seen);
        continue;
      }
      const kind = kindOf(cause);
      const findAgain = this.finderOf((one, of) => kindOf(one) === kind && isProvenBy(one, of));
      await this.replaceUnreliable(kind, seen, findAgain);
      if (this.defects.has(kind) || (!inherent && this.isExplained(root))) continue;
      this.defects.add(kind);
      const foundAfterMs = elapsedMs();
      const small = await this.shrinkForReplay(seen, findAgain);
      const shrunkInMs = elapsedMs() - foundAfterMs;
      const defect = { ...small, inherent, faultsBefore: schedule.faults.length, foundAfter, foundAfterMs, shrunkInMs };
      onDefect(defect);
      if (inherent) continue;
      for (const finding of small.findings) this.reported.add(finding.check).add(tagOf(finding));
      if (small.needsExactTiming) this.unreliable.set(kind, { defect, candidates: 0 });
    }
  }

  /** Reports a defect again, if it needed exact timing so far and this schedule shows it reliably. */
  private async replaceUnreliable(kind: string, seen: Example, findAgain: FindAgain): Promise<void> {
    const known = this.unreliable.get(kind);
    if (!known || ++known.candidates > MAX_CANDIDATES || !(await isReliable(seen, findAgain))) return;
    this.unreliable.delete(kind);
    const small = await this.shrinkForReplay(seen, findAgain);
    this.options.onDefect({ ...known.defect, ...small, faultsBefore: seen.schedule.faults.length });
  }

  /** Harm may still come of a suspicion, and of a limit that all locks have: if another worker had wanted the key, the lock might have let it in. */
  planProvocations(schedule: Schedule, played: Played, random: RandomStream): void {
    for (const cause of groupByCause(played.findings, classOf)) {
      const tag = tagOf(cause.root);
      const count = this.provoked.get(tag) ?? 0;
      if (count >= MAX_PROVOCATIONS || (!cause.inherent && this.defects.has(kindOf(cause)))) continue;
      const moments = momentsOf(findingsOf(cause, played), played.round);
      const provoking = moments.flatMap((moment) => provoke(schedule, moment, random));
      this.provoked.set(tag, count + provoking.length);
      // The last ones are played first, and a suspicion leads to a defect more often than a limit does.
      if (cause.inherent) this.provocations.unshift(...provoking);
      else this.provocations.push(...provoking);
    }
  }

  /** True for a consequence of a known defect. Two holders of one key are never left out: a lock can have several reasons for them. */
  private isExplained(root: Cause["root"]): boolean {
    const reasons = classOf(root)?.followsFrom ?? [];
    return root.check !== "exclusion" && [tagOf(root), ...reasons].some((name) => this.reported.has(name));
  }

  async reportSuspicions(): Promise<void> {
    for (const [tag, seen] of this.suspicions) {
      // A defect says more than a suspicion of the same check.
      if (seen.findings.some(({ check }) => this.reported.has(check))) continue;
      const findAgain = this.finderOf(({ root }) => tagOf(root) === tag);
      this.options.onSuspicion?.(await this.shrink(seen, findAgain));
    }
  }

  private finderOf(isSame: (cause: Cause, played: Played) => boolean): FindAgain {
    return async (schedule) => {
      const played = await this.options.play(schedule);
      const same = played && groupByCause(played.findings, classOf).find((cause) => isSame(cause, played));
      return same && { tag: tagOf(same.root), schedule, findings: findingsOf(same, played) };
    };
  }

  /** Leaves out whatever the findings do not need. A schedule that the user gave stays as it is. */
  private async shrink(found: Example, findAgain: FindAgain): Promise<Example> {
    const { schedule: given, timeMs, elapsedMs } = this.options;
    if (given) return found;
    for (const schedule of smallerThan(found.schedule)) {
      if (elapsedMs() > 1.25 * timeMs) return found;
      const smaller = await findAgain(schedule);
      if (smaller) return await this.shrink(smaller, findAgain);
    }
    return found;
  }

  /** The smallest schedule may show a defect only by luck. Then a larger one that shows it reliably is better for a real run. */
  private async shrinkForReplay(
    found: Example,
    findAgain: FindAgain,
  ): Promise<Example & Pick<Defect, "needsExactTiming">> {
    const smallest = await this.shrink(found, findAgain);
    if (this.options.schedule || (await isReliable(smallest, findAgain)))
      return { ...smallest, needsExactTiming: false };
    if (!(await isReliable(found, findAgain))) return { ...smallest, needsExactTiming: true };
    const reliable = await this.shrink(found, async (schedule) => {
      const smaller = await findAgain(schedule);
      return smaller && (await isReliable(smaller, findAgain)) ? smaller : undefined;
    });
    return { ...reliable, needsExactTiming: false };
  }
}

/** Plays a schedule, and looks for one known cause in it. Undefined: the schedule does not show this cause. */
type FindAgain = (schedule: Schedule) => Promise<Example | undefined>;

async function isReliable({ schedule }: Example, findAgain: FindAgain): Promise<boolean> {
  for (let variant = 1; variant <= OTHER_TIMINGS; variant++)
    if (!(await findAgain(withOtherTiming(schedule, variant)))) return false;
  return true;
}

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
  } = round.events.find(({ op, phase }) => op === "acquire" && phase === "ok") ?? {};
  if (worker === undefined) return undefined;
  const index = indexRound(round);
  const releasedNs = index.executions.get(execution)?.releases[0]?.end?.atNs ?? Number.POSITIVE_INFINITY;
  const own = index.trace.filter(
    (event) =>
      isCommandOfLock(event) &&
      event.key === key &&
      event.atNs <= releasedNs &&
      senderOfCommand(index, event) === worker,
  );
  const commands = own.map((event) => ({
    name: nameOfCommand(event),
    atMs: Math.floor((event.atNs - loadStartNs(index)) / 1e6),
  }));
  return { worker, commands };
}

/** A suspicion counts as a defect only if it led to harm. */
const isProvenBy = (cause: Cause, played: Played): boolean => cause.inherent || showHarm(findingsOf(cause, played));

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
const isCommandOfLock = ({ op, key, detail }: HistoryEvent): boolean =>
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
