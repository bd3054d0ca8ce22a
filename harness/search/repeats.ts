import type { CommandFault, CommandPlace } from "../contracts/command-fault.ts";

interface RepeatableCommand {
  at: CommandPlace;
  kind: string;
}

const MAX_SERIES = 20_000;

/**
 * Repeats a schedule's last fault at the next command of the same kind. Only repeated faults exhaust a retry counter,
 * and coverage guidance would not find that.
 */
export class RepeatedFaultQueue<Schedule extends { faults: CommandFault[] }> {
  private readonly waiting: Schedule[] = [];
  /** The fault sequences already queued. Fault durations within a factor of 4 count as equal. */
  private readonly known = new Set<string>();

  /**
   * Queues schedules that inject this schedule's last fault again, at a later command of the same kind, such as a
   * retry.
   * @param kind the kind of command that the fault hit
   * @param commands the commands sent after that fault
   */
  learn(schedule: Schedule, kind: string, commands: readonly RepeatableCommand[]): void {
    const { faults } = schedule;
    const last = faults.at(-1)!;
    const series = faults.filter(({ name, at }) => name === last.name && at.command === last.at.command);
    const struck = new Set(series.map(({ at }) => at.process));
    const same = commands.filter((command) => command.kind === kind);
    // Also try the fault on a process that it has not hit yet, but only if each earlier repetition hit a different
    // process too.
    const inNextProcess = struck.size === series.length ? same.find(({ at }) => !struck.has(at.process)) : undefined;
    for (const next of [same[0], inNextProcess]) {
      if (!next || this.known.size >= MAX_SERIES) continue;
      const length = last.ms && Math.sign(last.ms) * Math.round(Math.log2(Math.abs(last.ms)) / 2);
      const processes = new Set([...struck, next.at.process]).size;
      const key = [kind, last.name, last.isBefore, length, series.length, processes].join();
      if (this.known.has(key)) continue;
      this.known.add(key);
      this.waiting.push({ ...schedule, faults: [...faults, { ...last, at: next.at }] });
    }
  }

  next(): Schedule | undefined {
    return this.waiting.shift();
  }
}
