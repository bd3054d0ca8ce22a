import type { ModuleRef } from "../contracts/module-ref.ts";
import type {
  Delivery,
  DeliveryHandler,
  QueueConsumer,
  QueueContext,
  QueuedJob,
  QueueProducer,
} from "../contracts/queue.ts";
import { currentSimulation } from "./current-simulation.ts";
import type { VirtualNetwork } from "./sockets.ts";
import type { VirtualEvent, VirtualProcess, VirtualTime } from "./virtual-time.ts";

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
  /** How often it looks for overdue messages. */
  looksEveryNs: number;
  take(message: Message, attempt: number): void;
}

/** True: `SimulatedQueue` takes the place of this queue, since it is much faster. All others run their own code and scripts. */
export const hasModel = ({ name }: ModuleRef): boolean => name === "streams";

/**
 * The queue of a simulation. It delivers at least once, like the queue `streams`: if a message is not acknowledged
 * within the visibility timeout, the next worker that looks for such messages gets it.
 */
export class SimulatedQueue {
  private readonly waiting: Message[] = [];
  /** Delivered and not acknowledged, in the order of their latest delivery. */
  private readonly pending = new Map<string, Message>();
  private readonly consumers = new Set<Consumer>();
  private readonly process: VirtualProcess;
  private readonly network: VirtualNetwork;
  private readonly time: VirtualTime;
  private readonly visibilityNs: number;
  private lastId = 0;
  private nextLook: VirtualEvent | undefined;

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
    // Real timers fire up to about 2 ms late. If all workers looked in step, a refused job would always go to the same worker.
    const looksEveryNs = Math.round((context.claimIntervalMs + 2 * random()) * 1e6);
    const consumer: Consumer = {
      context,
      process,
      free: context.concurrency,
      reads: true,
      looksEveryNs,
      startedAtNs: this.time.nowNs - Math.floor(random() * looksEveryNs),
      take: (message, attempt) => {
        if (!this.consumers.has(consumer)) return;
        if (!consumer.reads) {
          consumer.reads = true;
          void this.network.ask(this.process, () => this.serve());
        }
        const delivery = this.deliveryOf(message, attempt, context.consumer);
        void handler(delivery).finally(() =>
          this.network.ask(this.process, () => {
            // A consumer that was full begins to wait for a message only now.
            if (consumer.free === 0) this.toEnd(consumer);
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
  private toEnd(consumer: Consumer): void {
    if (this.consumers.delete(consumer)) this.consumers.add(consumer);
  }

  private deliver(message: Message, consumer: Consumer): void {
    consumer.free -= 1;
    consumer.reads = consumer.process.state === "running";
    this.toEnd(consumer);
    message.deliveries += 1;
    message.consumer = consumer.context.consumer;
    message.deliveredAtNs = this.time.nowNs;
    this.pending.delete(message.id);
    this.pending.set(message.id, message);
    const attempt = message.deliveries;
    this.network.send({ lastNs: 0 }, consumer.process, () => consumer.take(message, attempt));
    this.lookLater();
  }

  /** Schedules the next poll for the time at which the oldest message becomes overdue. Earlier polls would find nothing. */
  private lookLater(): void {
    const [oldest] = this.pending.values();
    if (this.nextLook?.run || !oldest) return;
    const overdueNs = Math.max(this.time.nowNs, oldest.deliveredAtNs + this.visibilityNs);
    this.nextLook = this.time.at(overdueNs + 1, () => this.look(), this.process);
  }

  private look(): void {
    const { nowNs } = this.time;
    const overdue = [...this.pending.values()].filter((each) => each.deliveredAtNs + this.visibilityNs < nowNs);
    if (overdue.length > 0) {
      // Each worker has its own polling times.
      const next = [...this.consumers]
        .map(
          ({ startedAtNs, looksEveryNs }) =>
            startedAtNs + Math.ceil((nowNs - startedAtNs) / looksEveryNs) * looksEveryNs,
        )
        .filter((atNs) => atNs > nowNs);
      const lookAtNs = Math.min(...next, nowNs + 1e9);
      for (const consumer of this.consumers) {
        const { startedAtNs, looksEveryNs, process } = consumer;
        const isLooking = (nowNs - startedAtNs) % looksEveryNs < 1 && process.state === "running";
        while (isLooking && consumer.free > 0 && overdue.length > 0) this.deliver(overdue.shift() as Message, consumer);
      }
      this.nextLook = this.time.at(lookAtNs, () => this.look(), this.process);
    } else {
      this.nextLook = undefined;
      this.lookLater();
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
