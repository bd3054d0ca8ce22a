import type { CommandWatch, FaultNetwork } from "../../faults/fault.ts";
import { BusyPoll } from "../../faults/proxy/connection/busy-poll.ts";
import { DelayLine } from "../../faults/proxy/connection/delay-line.ts";
import { type ListenAddress, ProxyCore } from "../../faults/proxy/proxy-core.ts";
import type { VirtualEvent, VirtualProcess, VirtualTime } from "../time/virtual-time.ts";

/** Runs the real fault proxy's core inside a simulated process, so that virtual time has the same network faults. */
export class SimulatedProxy implements FaultNetwork {
  /** Maps each upstream connection's address, as the server sees it, to the name of the client behind it. */
  readonly sources = new Map<string, string>();
  private readonly core: ProxyCore;
  private readonly watches = new Map<string, () => void>();
  private readonly process: VirtualProcess;
  private readonly time: VirtualTime;

  constructor(process: VirtualProcess, seed: number) {
    this.process = process;
    this.time = process.time;
    const orchestrator = this.time.current;
    const tell = (id: string) => {
      this.time.at(this.time.nowNs, () => this.watches.get(id)?.(), orchestrator);
    };
    // Simulated sockets call back when data arrive, so the proxy needs no polling.
    const busyPoll = new BusyPoll({ now: () => this.time.nowMs, nextTurn() {} });
    const delayLine = new DelayLine((onTime) => exactTimer(process, onTime));
    const connected = (source: string, address: string) => void this.sources.set(address, source);
    const events = { watchedCommand: tell, connected, replied: () => {} };
    this.core = new ProxyCore(seed, events, () => {}, { busyPoll, delayLine });
  }

  addNode(name: string, port: number): Promise<ListenAddress> {
    return this.inProxy(() => this.core.addNode({ name, upstream: { host: "127.0.0.1", port } }));
  }

  setFault: FaultNetwork["setFault"] = (id, fault) => this.inProxy(() => this.core.setFault(id, fault));

  clearFault: FaultNetwork["clearFault"] = (id) => this.inProxy(() => this.core.clearFault(id));

  redirect = async (node: string, to: string): Promise<void> => this.core.redirect(node, to);

  onCommand = async (id: string, watch: CommandWatch, onApplied: () => void): Promise<() => Promise<void>> => {
    this.watches.set(id, onApplied);
    await this.inProxy(() => this.core.setWatch(id, watch));
    return async () => {
      this.watches.delete(id);
      await this.clearFault(id);
    };
  };

  private inProxy<Value>(act: () => Promise<Value>): Promise<Value> {
    const asking = this.time.current;
    return new Promise((resolve, reject) => {
      const goBack = (settle: () => void) => this.time.at(this.time.nowNs, settle, asking);
      this.time.at(
        this.time.nowNs,
        () => {
          act().then(
            (value) => goBack(() => resolve(value)),
            (error: unknown) => goBack(() => reject(error)),
          );
        },
        this.process,
      );
    });
  }
}

function exactTimer(process: VirtualProcess, onTime: (nowMs: number) => void): { set(atMs: number): void } {
  const { time } = process;
  let event: VirtualEvent | undefined;
  return {
    set(atMs) {
      if (event) time.cancel(event);
      // Event times are rounded to nanoseconds and may be slightly early, so never report a time before `atMs`.
      const fire = () => onTime(Math.max(time.nowMs, atMs));
      event = atMs === Number.POSITIVE_INFINITY ? undefined : time.at(atMs * 1e6, fire, process);
    },
  };
}
