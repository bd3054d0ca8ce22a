import type { LockPlan } from "../../contracts/lock-plan.ts";
import type {
  Delivery,
  DeliveryHandler,
  QueueConsumer,
  QueueContext,
  QueuedJob,
  QueueProducer,
} from "../../contracts/queue.ts";
import type { VirtualNetwork } from "../../simulation/net/network.ts";
import { currentSimulation } from "../../simulation/time/current-simulation.ts";
import type { VirtualEvent, VirtualProcess, VirtualTime } from "../../simulation/time/virtual-time.ts";

interface Message extends QueuedJob {
  id: string;
  deliveries: number;
  consumer: string;
  deliveredAtNs: number;
}

interface Consumer {
  context: QueueContext;
  process: VirtualProcess;
  /** How many more messages the consumer can take. */
  free: number;
  /** True: a read for new messages is pending. A stopped worker sends no further read until it is resumed. */
  reads: boolean;
  startedAtNs: number;
  /** The interval at which the consumer polls for overdue messages. */
  pollsEveryNs: number;
  take(message: Message, attempt: number): void;
}

/**
 * True if the much faster `SimulatedQueue` can replace the plan's queue. Other queues run their real code and scripts.
 */
export const usesSimulatedQueue = ({ queue, faultsReachQueue }: LockPlan): boolean =>
  queue.name === "streams" && !faultsReachQueue;

/**
 * The queue of a simulation. It delivers at least once, like the queue `streams`: if a message is not acknowledged
 * within the visibility timeout, the next worker that polls for such messages gets it.
 */
export class SimulatedQueue {
  private readonly waiting: Message[] = [];
  /** The unacknowledged messages, in the order of their latest delivery. */
  private readonly pending = new Map<string, Message>();
  private readonly consumers = new Set<Consumer>();
  private readonly process: VirtualProcess;
  private readonly network: VirtualNetwork;
  private readonly time: VirtualTime;
  private readonly visibilityNs: number;
  private lastId = 0;
  private nextPoll: VirtualEvent | undefined;

  /** @param process the server process in which the queue runs */
  constructor(process: VirtualProcess, network: VirtualNetwork, visibilityMs: number) {
    this.process = process;
    this.time = process.time;
    this.network = network;
    this.visibilityNs = visibilityMs * 1e6;
  }

  readonly producer: QueueProducer = {
    async setup() {},
    add: (job) => this.network.ask(this.process, () => this.add(job)),
    depth: () => this.network.ask(this.process, () => ({ waiting: this.waiting.length, pending: this.pending.size })),
    countOwnCommands: () => 0,
    async close() {},
  };

  readonly createConsumer = (context: QueueContext): QueueConsumer => {
    const process = this.time.current;
    let consumer: Consumer | undefined;
    const leave = async () => {
      if (consumer) this.consumers.delete(consumer);
      consumer = undefined;
    };
    return {
      start: (handler) =>
        this.network.ask(this.process, () => {
          consumer = this.join(context, process, handler);
        }),
      pause: leave,
      close: leave,
    };
  };

  private add({ job, key, durationUs }: QueuedJob): void {
    const id = String(++this.lastId);
    this.waiting.push({ id, job, key, durationUs, deliveries: 0, consumer: "", deliveredAtNs: 0 });
    this.serve();
  }

  private join(context: QueueContext, process: VirtualProcess, handler: DeliveryHandler): Consumer {
    const { random } = currentSimulation();
    // Real timers fire up to about 2 ms late. If all workers polled at the same moments, a refused job would always go
    // to the same worker.
    const pollsEveryNs = Math.round((context.claimIntervalMs + 2 * random()) * 1e6);
    const consumer: Consumer = {
      context,
      process,
      free: context.concurrency,
      reads: true,
      pollsEveryNs,
      startedAtNs: this.time.nowNs - Math.floor(random() * pollsEveryNs),
      take: (message, attempt) => {
        if (!this.consumers.has(consumer)) return;
        if (!consumer.reads) {
          consumer.reads = true;
          void this.network.ask(this.process, () => this.serve());
        }
        const delivery = this.deliveryOf(message, attempt, context.consumer);
        void handler(delivery).finally(() =>
          this.network.ask(this.process, () => {
            // A consumer that had no free job slot starts waiting only now, so it goes to the back of the line for new
            // messages.
            if (consumer.free === 0) this.moveToEnd(consumer);
            consumer.free += 1;
            this.serve();
          }),
        );
      },
    };
    process.onEnd.add(() => this.consumers.delete(consumer));
    this.consumers.add(consumer);
    this.serve();
    return consumer;
  }

  /** Gives the waiting messages to the consumers that have waited longest. */
  private serve(): void {
    for (const consumer of this.consumers) {
      while (consumer.reads && consumer.free > 0 && this.waiting.length > 0)
        this.deliver(this.waiting.shift() as Message, consumer);
      if (this.waiting.length === 0) break;
    }
  }

  /** Moves a consumer to the end of the line. */
  private moveToEnd(consumer: Consumer): void {
    if (this.consumers.delete(consumer)) this.consumers.add(consumer);
  }

  private deliver(message: Message, consumer: Consumer): void {
    consumer.free -= 1;
    consumer.reads = consumer.process.state === "running";
    this.moveToEnd(consumer);
    message.deliveries += 1;
    message.consumer = consumer.context.consumer;
    message.deliveredAtNs = this.time.nowNs;
    this.pending.delete(message.id);
    this.pending.set(message.id, message);
    const attempt = message.deliveries;
    this.network.send({ lastNs: 0 }, consumer.process, () => consumer.take(message, attempt));
    this.schedulePoll();
  }

  /**
   * Schedules the next poll for the time at which the oldest message becomes overdue. Earlier polls would find nothing.
   */
  private schedulePoll(): void {
    const [oldest] = this.pending.values();
    if (this.nextPoll?.run || !oldest) return;
    const overdueNs = Math.max(this.time.nowNs, oldest.deliveredAtNs + this.visibilityNs);
    this.nextPoll = this.time.at(overdueNs + 1, () => this.poll(), this.process);
  }

  private poll(): void {
    const { nowNs } = this.time;
    const overdue = [...this.pending.values()].filter((each) => each.deliveredAtNs + this.visibilityNs < nowNs);
    if (overdue.length > 0) {
      // Find each worker's next poll for overdue messages. Workers poll at different times, and the earliest gets them.
      const next = [...this.consumers]
        .map(
          ({ startedAtNs, pollsEveryNs }) =>
            startedAtNs + Math.ceil((nowNs - startedAtNs) / pollsEveryNs) * pollsEveryNs,
        )
        .filter((atNs) => atNs > nowNs);
      const pollAtNs = Math.min(...next, nowNs + 1e9);
      for (const consumer of this.consumers) {
        const { startedAtNs, pollsEveryNs, process } = consumer;
        const isPolling = (nowNs - startedAtNs) % pollsEveryNs < 1 && process.state === "running";
        while (isPolling && consumer.free > 0 && overdue.length > 0) this.deliver(overdue.shift() as Message, consumer);
      }
      this.nextPoll = this.time.at(pollAtNs, () => this.poll(), this.process);
    } else {
      this.nextPoll = undefined;
      this.schedulePoll();
    }
  }

  private deliveryOf({ id, job, key, durationUs }: Message, attempt: number, consumer: string): Delivery {
    const isLatest = () => {
      const message = this.pending.get(id);
      return message?.consumer === consumer && message.deliveries === attempt;
    };
    return {
      id,
      job,
      key,
      durationUs,
      attempt,
      look: () => this.network.ask(this.process, isLatest),
      ack: () =>
        this.network.ask(this.process, () => {
          this.pending.delete(id);
        }),
    };
  }
}
