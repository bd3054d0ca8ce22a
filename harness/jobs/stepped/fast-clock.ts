// Runs the workers on a fast clock, which reaches the sweepers that clock jumps miss: those that use a timer or count
// their polls. It also shortens every timeout and lease in the workers, so it may only show whether a stored job
// returns.

import { filterPidsWithTcpSockets, hasOneTimerThread } from "../../core/supervisor/process-details.ts";
import { MAX_REAL_WAIT_MS } from "../../service/clock-jumps.ts";
import { isCompleted } from "./job-state.ts";
import type { TimedJob } from "./run-workers.ts";
import type { Snapshot } from "./snapshot.ts";

export const FAST_CLOCK_SPEED = 100;
/** The longest wait on the fast clock, by that clock. It outlasts an hourly sweeper. */
export const FULL_FAST_WAIT_MS = 4_200_000;
/** How often the servers' clocks catch up with the workers', which ends blocking reads and TTLs. */
const SERVER_CLOCK_INTERVAL_MS = 10;
const SNAPSHOT_INTERVAL_MS = 250;
/**
 * A round trip does not speed up, so workers that poll often are never idle. For them, each packet counts as this much
 * of the wait.
 */
const WAIT_PER_PACKET_MS = 100;
/**
 * The wait for a sweeper that runs every 15 minutes. A sweeper that counts its polls gets this long without the time
 * lost to a busy machine.
 */
export const FAST_WAIT_MS = 960_000;
/** Workers that exit this often cannot run on the fast clock. */
const MAX_EXITS = 3;
/** How long the workers get for a job that is ready, by their own clock. */
const READY_JOB_WAIT_MS = 300_000;

/** How long workers must have been idle, in real time, before their start-up cannot set a timer any more. */
const STARTED_AFTER_IDLE_MS = 3_000;
/** Matches the keys in which Bull and BullMQ keep their delayed and repeatable jobs. */
const SCHEDULE_KEY = /:(delayed|repeat)$/;

interface FastRun {
  snapshot: Snapshot;
  /** How much time passed on the workers' clock. */
  elapsedMs: number;
  /**
   * Whether the workers' timers evidently kept running. libfaketime can freeze a thread in a timed wait, such as
   * Python's `Event.wait`.
   */
  hasRunTimers: boolean;
}

export class FastClock {
  private readonly job: TimedJob;
  private hasDoneJob = false;

  constructor(job: TimedJob) {
    this.job = job;
  }

  /**
   * Restarts the workers on the fast clock, and lets them run for at least `waitMs` of their own time, or until
   * `isDone`.
   */
  async run(waitMs: number, isDone: (now: Snapshot) => boolean, from?: Snapshot): Promise<FastRun> {
    const { testbed } = this.job;
    const { traffic, processes, data } = testbed.deployment;
    await testbed.restartAt(0, { speed: FAST_CLOCK_SPEED, snapshot: from });
    const start = { realMs: performance.now(), clockMs: testbed.nowMs(), packets: traffic.packetCount };
    const elapsedMs = () => (performance.now() - start.realMs) * FAST_CLOCK_SPEED;
    const measureIdleMs = testbed.createIdleMeter();
    let [idleMs, exits, packets, firstPacketMs, lastPacketMs] = [0, 0, 0, 0, 0];
    // A timer follows the workers' clock from their start. A count of polls stands still while they wait for a CPU.
    const hasWaited = () =>
      elapsedMs() - firstPacketMs >= Math.min(waitMs, MAX_REAL_WAIT_MS * FAST_CLOCK_SPEED) &&
      idleMs * FAST_CLOCK_SPEED + packets * WAIT_PER_PACKET_MS >= Math.min(waitMs, FAST_WAIT_MS);
    let snapshot: Snapshot;
    do {
      for (const endMs = performance.now() + SNAPSHOT_INTERVAL_MS; performance.now() < endMs;) {
        idleMs += await measureIdleMs(SERVER_CLOCK_INTERVAL_MS);
        testbed.clock?.advance(start.clockMs + elapsedMs() - testbed.nowMs());
        // Redis checks the timeouts of blocking reads only when it wakes up.
        if (traffic.isBlocked()) await data.redis.ping();
      }
      if (traffic.packetCount - start.packets > packets) lastPacketMs = elapsedMs();
      firstPacketMs ||= lastPacketMs;
      packets = traffic.packetCount - start.packets;
      exits += processes.crashes.length;
      // The workers also log faster, which must not count as an endless loop.
      processes.beginSchedule();
      snapshot = await testbed.takeSnapshot();
      if (idleMs >= STARTED_AFTER_IDLE_MS && this.isFinal(snapshot)) break;
    } while (!isDone(snapshot) && exits < MAX_EXITS && !hasWaited());
    const isActive = lastPacketMs > (firstPacketMs + elapsedMs()) / 2 || traffic.isBlocked();
    const clients = filterPidsWithTcpSockets(processes.listPids());
    // Traffic shows that one thread is alive. It says nothing about a sweeper in another thread or process.
    const hasRunTimers = exits === 0 && isActive && clients.length === 1 && clients.every(hasOneTimerThread);
    return { snapshot, elapsedMs: elapsedMs() - firstPacketMs, hasRunTimers };
  }

  /** Whether waiting can change nothing: the queue has completed the job, and no delayed job or timer remains. */
  private isFinal(now: Snapshot): boolean {
    const { testbed, recording } = this.job;
    const { traffic, instruments } = testbed.deployment;
    return (
      recording.library?.name === "BullMQ or Bull" &&
      isCompleted(recording, now) &&
      traffic.isBlocked() &&
      ![...now.keys.values()].some(({ key }) => SCHEDULE_KEY.test(String(key))) &&
      instruments.lacksOwnTimers()
    );
  }

  /**
   * A control run: whether the workers can do a job on the fast clock at all, despite their shortened timeouts. It
   * replaces the current data.
   */
  async canDoJob(): Promise<boolean> {
    const { queued, finished } = this.job.recording;
    const isDone = ({ effects }: Snapshot) => effects.length >= finished.effects.length;
    this.hasDoneJob ||= isDone((await this.run(READY_JOB_WAIT_MS, isDone, queued)).snapshot);
    return this.hasDoneJob;
  }
}
