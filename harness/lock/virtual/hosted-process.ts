import { currentSimulation } from "../../simulation/time/current-simulation.ts";
import { VirtualProcess, type VirtualTime } from "../../simulation/time/virtual-time.ts";

/** A simulated process with its own globals and environment, and optionally its own host name. */
export class IsolatedVirtualProcess extends VirtualProcess {
  override readonly hostname: string | undefined;
  /** The properties that this simulated process has added to `globalThis`. */
  readonly globals = new Map<PropertyKey, unknown>();
  /** This simulated process's `process.env`, created on first use. */
  env: NodeJS.ProcessEnv | undefined;

  constructor(name: string, time: VirtualTime, hostname: string | undefined, address?: string) {
    super(name, time, address);
    this.hostname = hostname;
  }
}

/** Gives each `IsolatedVirtualProcess` its own `process.env`. */
export function isolateEnvPerProcess(): void {
  const ofThread = process.env;
  // Copy `process.env` to a plain object once, because reading the real one for each simulated process is slow.
  const inherited = { ...ofThread };
  const createEnv = ({ hostname }: IsolatedVirtualProcess): NodeJS.ProcessEnv =>
    new Proxy(Object.assign({}, inherited, hostname && { HOSTNAME: hostname }), {
      set: (env, name, value) => Reflect.set(env, name, String(value)),
    });
  Object.defineProperty(process, "env", {
    get() {
      const { current } = currentSimulation().time;
      if (!(current instanceof IsolatedVirtualProcess)) return ofThread;
      current.env ??= createEnv(current);
      return current.env;
    },
    set(env: NodeJS.ProcessEnv) {
      const { current } = currentSimulation().time;
      if (current instanceof IsolatedVirtualProcess) current.env = env;
    },
  });
}

/**
 * Removes the `process` listeners that a simulated process added when it exits, so that they neither pile up nor fire
 * in the next schedule.
 */
export function removeListenersOnProcessExit(): void {
  process.setMaxListeners(0).on("newListener", (event: string, listener: () => void) => {
    const { current } = currentSimulation().time;
    if (current instanceof IsolatedVirtualProcess) current.onEnd.add(() => process.off(event, listener));
  });
}
