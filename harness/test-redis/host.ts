import { Instance, type InstanceInfo, type Warn } from "./instance.ts";
import { readOptions } from "./options.ts";
import { type Owned, Owner } from "./owner.ts";

export interface HostEvents {
  warning: Warn;
  owns(owned: Owned): void;
  /**
   * It has had no Redis for a while. Jest loads the modules anew for each file, and would otherwise collect one host
   * per file.
   */
  idle(): void;
}

const IDLE_AFTER_MS = 2_000;

/** Every Redis of one test process. That process calls these functions, and names a Redis by its id. */
export class Host {
  readonly #instances = new Map<number, Instance>();
  readonly #events: HostEvents;
  readonly #owner: Owner;
  #lastId = 0;
  #starting = 0;
  readonly #idleTimer = setTimeout(() => {
    if (this.#instances.size + this.#starting === 0) this.#events.idle();
  }, IDLE_AFTER_MS);

  constructor(events: HostEvents) {
    this.#events = events;
    this.#owner = new Owner(events.owns);
  }

  async start(given: unknown, redisBin: string | undefined): Promise<InstanceInfo & { id: number }> {
    this.#starting++;
    try {
      const options = { ...readOptions(given), redisBin };
      const instance = await Instance.start(options, this.#owner, this.#events.warning);
      this.#instances.set(++this.#lastId, instance);
      return { id: this.#lastId, ...instance.info };
    } finally {
      this.#starting--;
      this.#idleTimer.refresh();
    }
  }

  async close(id: number): Promise<void> {
    await this.#of(id).close();
    this.#instances.delete(id);
    this.#idleTimer.refresh();
  }

  fault = (id: number, text: unknown, client: string | undefined) => this.#of(id).fault(text, client);
  heal = (id: number, faultIds: readonly string[] | undefined) => this.#of(id).heal(faultIds);
  hasFired = (id: number, faultIds: readonly string[]) => this.#of(id).hasFired(faultIds);
  addClient = (id: number) => this.#of(id).addClient();
  commands = (id: number) => this.#of(id).log.commands();
  warnings = (id: number) => this.#of(id).warnings();
  advanceClock = (id: number, duration: unknown) => this.#of(id).advanceClock(duration);
  reset = (id: number) => this.#of(id).reset();
  cleanUp = () => this.#owner.cleanUp();

  #of(id: number): Instance {
    return this.#instances.get(id)!;
  }
}
