import type { EffectOutcome } from "../../contracts/job.ts";
import type { VirtualNetwork } from "../../simulation/net/network.ts";
import type { VirtualProcess } from "../../simulation/time/virtual-time.ts";
import type { EffectLogClient, EffectLogEntry, EffectLogReader } from "../run/effect-log.ts";

interface Document {
  value: number;
  version: number;
  highestToken: number;
}

/**
 * Records jobs' side effects in memory during a simulation. It mirrors the Lua script `EFFECT`, which records them in
 * Redis in a real run.
 */
export class SimulatedEffectLog {
  private readonly log: EffectLogEntry[] = [];
  private readonly seen = new Map<string, EffectLogEntry["outcome"]>();
  private readonly documents = new Map<string, Document>();
  private readonly process: VirtualProcess;
  private readonly network: VirtualNetwork;
  private readonly enforcesFencing: boolean;

  constructor(process: VirtualProcess, network: VirtualNetwork, { enforceFencing }: { enforceFencing: boolean }) {
    this.process = process;
    this.network = network;
    this.enforcesFencing = enforceFencing;
  }

  readonly reader: EffectLogReader = {
    async empty() {},
    entries: async () => this.log,
    close() {},
  };

  connect(): EffectLogClient {
    return {
      forExecution: (owner) => {
        /** The version of each document that this execution last read. */
        const readVersions = new Map<string, number>();
        const write = (name: string, value: number, mode: "write" | "fenced", token = owner.fencingToken) => {
          const readVersion = readVersions.get(name);
          const read = readVersion === undefined ? {} : { readVersion };
          const fence = token === undefined ? {} : { fencingToken: token };
          const entry = { effect: `write ${name}`, document: name, value, ...read, ...owner, ...fence };
          return this.network.ask(this.process, () => this.take(entry, mode === "fenced"));
        };
        return {
          record: (effect) => this.network.ask(this.process, () => this.take({ effect, ...owner }, false)),
          read: async (name) => {
            const { value, version } = await this.network.ask(this.process, () => ({ ...this.documentNamed(name) }));
            readVersions.set(name, version);
            return { value, version };
          },
          write: (name, value) => write(name, value, "write"),
          writeFenced: (name, value, token) => write(name, value, "fenced", token),
        };
      },
      close() {},
    };
  }

  /** Records a job's side effect. A resent effect gets the same outcome as the original. */
  private take(entry: Omit<EffectLogEntry, "outcome" | "version">, isFenced: boolean): EffectOutcome {
    const id = `${entry.execution}\n${entry.effect}`;
    const before = this.seen.get(id);
    if (before) return { first: false, accepted: before !== "fenced" };
    const document = entry.document === undefined ? undefined : this.documentNamed(entry.document);
    const outcome = document && isFenced ? this.fence(document, entry.fencingToken ?? 0) : "accepted";
    this.seen.set(id, outcome);
    if (document && outcome !== "fenced") {
      document.value = entry.value ?? 0;
      document.version += 1;
    }
    const version = document && outcome !== "fenced" ? { version: document.version } : {};
    this.log.push({ outcome, ...entry, ...version });
    return { first: true, accepted: outcome !== "fenced" };
  }

  private fence(document: Document, token: number): EffectLogEntry["outcome"] {
    if (token >= document.highestToken) {
      document.highestToken = token;
      return "accepted";
    }
    return this.enforcesFencing ? "fenced" : "would-refuse";
  }

  private documentNamed(name: string): Document {
    return this.documents.getOrInsertComputed(name, () => ({ value: 0, version: 0, highestToken: -1 }));
  }
}
