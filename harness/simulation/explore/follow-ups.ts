// Extra fault schedules beyond those of the search strategy: faults under a simulation's alternative workloads, and one
// fault injected repeatedly to expose a resource leak.

import {
  type CommandFault,
  type FaultVariant,
  ORDINARY_EVENTS_TEST,
  type OrdinaryEvent,
} from "../../contracts/command-fault.ts";
import type { CommandFaultName } from "../../contracts/search-faults.ts";
import type { Shard } from "../../results/shards.ts";
import { listHeldSteps } from "../../search/held-steps.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import { selectForShard } from "../../search/split.ts";
import { type FaultSchedule, faultAppliesTo, type SeenCommand } from "../../search/strategy.ts";

/**
 * How often a fault is repeated to exhaust a leaking connection pool. Pools default to 10 connections, and seldom
 * exceed 20.
 */
export const MAX_FAULT_REPEATS = 25;
/** Many different faults can cause the same leak. At most this many of them are tested with repeated injection. */
const MAX_REPEATED_FAULTS_PER_LEAK = 2;
/** Schedules with a non-default workload are expensive, so their faults target at most this many kinds of command. */
const MAX_KINDS = 12;
/** The faults that abort a command, its connection or its process, rather than delay it. */
const ABORTING_FAULTS: readonly CommandFaultName[] = [
  "worker-kill",
  "reset",
  "redis-kill(emptied=no)",
  "refuse",
  "postgres-close",
  "postgres-cancel",
];

/** A resource that a schedule leaked, and that the fault-free run did not. */
export interface LeakedResource {
  subject: string;
  /** The first schedule that leaked this resource, or a later one with fewer faults. */
  schedule: FaultSchedule;
}

export class FollowUps {
  private readonly drawn = new WeakSet<FaultSchedule>();
  /** Follow-up schedules that run before the search strategy's next schedule. */
  private readonly urgent: FaultSchedule[] = [];
  /** Follow-up schedules that wait until the search has injected each fault at one command of each kind. */
  private readonly later: FaultSchedule[] = [];
  private readonly found = new Map<string, LeakedResource & { repeats: number }>();
  private readonly plain: ScheduleRunResult;
  private readonly variants: readonly FaultVariant[];
  private readonly shard: Shard;
  /** The number of follow-up schedules that have not run yet. */
  left = 0;
  /** The kinds of follow-up schedule that were skipped, each described with its reason, for the report. */
  readonly skipped: string[] = [];

  /** @param plain the run without faults */
  constructor(seed: number, plain: ScheduleRunResult, variants: readonly FaultVariant[], shard: Shard) {
    this.plain = plain;
    this.variants = variants;
    this.shard = shard;
    if (!plain.loads || variants.length === 0) return;
    const holdsSteps = variants.some(({ name }) => name === "delay-request");
    for (const { name, events } of plain.loads) {
      if (events && !holdsSteps) this.skipped.push(`${ORDINARY_EVENTS_TEST} (delay-request was skipped)`);
      else this.add(this.urgent, [{ seed, trial: [name], faults: [] }]);
    }
    const isWanted = (fault: CommandFault) => variants.some(({ name }) => name === fault.name);
    const asked = (plain.schedules ?? []).filter(({ faults }) => faults.every(isWanted));
    this.add(
      this.urgent,
      selectForShard(
        shard,
        asked.map((schedule) => ({ seed, ...schedule })),
      ),
    );
    // A pool client that is never released after a connection error is invisible to the server. So always repeat
    // `postgres-close`, to see whether the pool runs dry.
    const closes = this.aim(plain.commands, ({ name }) => name === "postgres-close", 0);
    const repeated = closes.map((fault) => ({ seed, faults: [{ ...fault, times: MAX_FAULT_REPEATS }] }));
    this.add(this.later, selectForShard(shard, repeated));
  }

  get residues(): LeakedResource[] {
    return [...this.found.values()];
  }

  has(schedule: FaultSchedule): boolean {
    return this.drawn.has(schedule);
  }

  next(isFirstPassOver: boolean): FaultSchedule | undefined {
    return this.urgent.shift() ?? (isFirstPassOver ? this.later.shift() : undefined);
  }

  /**
   * Examines a finished schedule, and queues follow-up schedules for any new workload or leaked resource that it
   * reveals.
   */
  learn(schedule: FaultSchedule, run: ScheduleRunResult): void {
    if (this.drawn.has(schedule)) this.left -= 1;
    const isSound = !run.violation && !run.passedOver && run.gap === undefined;
    if (schedule.trial && schedule.faults.length === 0 && isSound) this.aimAtLoad(schedule, run.commands);
    // A control run may ask for the schedule that it is the control of.
    const asked = schedule.trial && this.drawn.has(schedule) && isSound ? (run.schedules ?? []) : [];
    this.add(
      this.urgent,
      asked.map((next) => ({ ...next, seed: schedule.seed })),
    );
    for (const subject of Object.keys(run.residue ?? {}))
      if (!this.plain.residue?.[subject]) this.noteResidue(subject, { ...schedule, faults: run.struck });
  }

  private aimAtLoad(faultFree: FaultSchedule, commands: readonly SeenCommand[]): void {
    const { aimsAt, events = [] } = this.plain.loads!.find(({ name }) => name === faultFree.trial![0]) ?? {};
    if (!aimsAt) return;
    const usual = new Set(this.plain.commands.map(({ kind }) => kind));
    const unusual = commands.filter(({ kind }) => !usual.has(kind));
    const faults = {
      "new kinds": () => this.aim(unusual, ({ name }) => ABORTING_FAULTS.includes(name), 0),
      statements: () => this.aim(commands, ({ name }) => name === "postgres-cancel", 0.5),
      steps: () => this.holdSteps(commands, events),
    }[aimsAt]();
    const schedules = faults.map((fault) => ({ ...faultFree, faults: [fault] }));
    this.add(this.later, selectForShard(this.shard, schedules));
  }

  private holdSteps(commands: readonly SeenCommand[], events: readonly OrdinaryEvent[]): CommandFault[] {
    if (commands.length === 0) this.skipped.push(`${ORDINARY_EVENTS_TEST} (a single worker did not do each job once)`);
    return listHeldSteps(commands, events);
  }

  /**
   * Targets each wanted fault at one command of each kind.
   * @param share which of the similar commands to target: 0 for the first, 0.5 for the middle one
   */
  private aim(
    commands: readonly SeenCommand[],
    isWanted: (variant: FaultVariant) => boolean,
    share: number,
  ): CommandFault[] {
    // Group the variants of a fault that differ only in duration. Only the first of each group is used.
    const variants = [
      ...Map.groupBy(this.variants.filter(isWanted), ({ name, isBefore }) => `${name} ${isBefore}`).values(),
    ];
    const fitting = commands.filter((command) => variants.some(([variant]) => faultAppliesTo(variant!, command)));
    const kinds = [...Map.groupBy(fitting, ({ kind }) => kind).values()].slice(0, MAX_KINDS);
    return kinds.flatMap((same) => {
      const command = same[Math.floor(share * same.length)]!;
      return variants.flatMap(([variant]) =>
        faultAppliesTo(variant!, command) ? { at: command.at, ...variant! } : [],
      );
    });
  }

  private noteResidue(subject: string, schedule: FaultSchedule): void {
    const known = this.found.get(subject) ?? { subject, schedule, repeats: 0 };
    this.found.set(subject, known);
    if (countInjections(schedule) < countInjections(known.schedule)) known.schedule = schedule;
    if (countInjections(schedule) !== 1 || known.repeats >= MAX_REPEATED_FAULTS_PER_LEAK) return;
    known.repeats += 1;
    this.add(this.urgent, [{ ...schedule, faults: [{ ...schedule.faults[0]!, times: MAX_FAULT_REPEATS }] }]);
  }

  private add(queue: FaultSchedule[], schedules: Iterable<FaultSchedule>): void {
    for (const schedule of schedules) {
      queue.push(schedule);
      this.drawn.add(schedule);
      this.left += 1;
    }
  }
}

/**
 * Counts a schedule's fault injections, including repetitions. A delay with `meanwhile` does not count, because it only
 * lets an ordinary event, such as adding a job, race with the delayed command.
 */
export const countInjections = ({ faults }: FaultSchedule): number =>
  faults.reduce((sum, { times = 1, meanwhile }) => sum + (meanwhile ? 0 : times), 0);
