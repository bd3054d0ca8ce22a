import { currentSimulation } from "../../simulation/time/current-simulation.ts";
import { VirtualProcess, type VirtualTime } from "../../simulation/time/virtual-time.ts";

const OF_THIS_MACHINE = process.env.HOSTNAME;

/** A process that may be on a host of its own. All processes share `process.env`, so it sets `HOSTNAME` whenever its code runs. */
export class HostedProcess extends VirtualProcess {
  override readonly hostname: string | undefined;
  /** What its modules have added to `globalThis`. */
  readonly globals = new Map<PropertyKey, unknown>();

  constructor(name: string, time: VirtualTime, hostname: string | undefined, address?: string) {
    super(name, time, address);
    this.hostname = hostname;
    this.onEnd.add(() => this.leaveHost());
  }

  override enter(): void {
    if (this.hostname !== undefined) process.env.HOSTNAME = this.hostname;
  }

  leaveHost(): void {
    if (this.hostname === undefined) return;
    if (OF_THIS_MACHINE === undefined) delete process.env.HOSTNAME;
    else process.env.HOSTNAME = OF_THIS_MACHINE;
  }
}

/** Applications listen for signals and errors on `process`. These listeners must not pile up, or hear the next schedule. */
export function endListenersWithProcess(): void {
  process.setMaxListeners(0).on("newListener", (event: string, listener: () => void) => {
    const { current } = currentSimulation().time;
    if (current instanceof HostedProcess) current.onEnd.add(() => process.off(event, listener));
  });
}
