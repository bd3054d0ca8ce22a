// The stubs and source lines of the timed trials. One set serves all parallel trials, because a private network has
// each port only once.
import { importTypeScript } from "../../core/load-module.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { Instruments, type ProcessInstruments } from "../../service/host/instruments.ts";
import { LOOPBACK, TcpListenerGroup } from "../../service/host/ports.ts";
import { type SendingProcess, TrafficProxy } from "../../service/host/traffic.ts";
import { type AppPlan, listWorkers } from "../../service/plan.ts";
import { type OutsideEffect, Stubs } from "../../service/providers/stubs.ts";
import { loadStubsAndIgnores } from "../../service/scenario/load.ts";
import type { Environment } from "../../service/shell.ts";

interface OutsideOptions {
  plan: AppPlan;
  cwd: string;
  supervisor: Supervisor;
  /** Receives an error that one of the user's stubs has thrown. */
  fail(error: unknown): void;
}

const makeSender = (name: string): SendingProcess => ({ name, group: "worker", isUp: true, kill() {} });

export class Outside {
  readonly instruments: Instruments;
  /** Whether any outside host has a stub. */
  readonly hasStubs: boolean;
  private readonly ports = new TcpListenerGroup();
  private readonly listeners = new Set<(effect: OutsideEffect) => void>();
  private readonly sharedPortSender = makeSender("workers");
  private openedWorkers = 0;

  /** @throws UsageError if the user's file of stubs is invalid */
  static async open(options: OutsideOptions): Promise<Outside> {
    const { plan, cwd } = options;
    const given = plan.scenario === undefined ? {} : await loadStubsAndIgnores(plan.scenario, cwd, importTypeScript);
    const outside = new Outside(
      options,
      new Stubs({ ...given, actions: {}, assume: plan.assume, hasDefaultStubs: plan.hasStubs === true }),
    );
    await outside.instruments.outside
      .start(() => outside.sharedPortSender)
      .catch((error: unknown) => {
        outside.close();
        throw error;
      });
    return outside;
  }

  private constructor({ plan, cwd, supervisor, fail }: OutsideOptions, stubs: Stubs) {
    const { ports } = this;
    const traffic = new TrafficProxy();
    this.hasStubs = stubs.hasDefaults || stubs.listHosts().length > 0;
    this.instruments = new Instruments({ plan, cwd, supervisor, stubs, traffic, ports, fail, onUnstubbedHost() {} });
    stubs.onEffect = async (effect) => {
      for (const listener of this.listeners) listener(effect);
      return undefined;
    };
  }

  /** Opens the routes of one set of workers, by their numbers. Number 0 is the producer, if it is a command. */
  openWorkers(plan: AppPlan, environment: Environment): Promise<(ProcessInstruments | undefined)[]> {
    const inherited = { ...environment, ...plan.env };
    return Promise.all([
      "command" in plan.work ? this.instruments.open(undefined, inherited) : undefined,
      ...listWorkers(plan).map(() => this.instruments.open(makeSender(`worker-${++this.openedWorkers}`), inherited)),
    ]);
  }

  /** Serves the default stubs on the loopback ports that the started program has left free. */
  serveLocalPorts(): Promise<void> {
    return this.instruments.outside.serveKnownPorts(LOOPBACK, () => this.sharedPortSender);
  }

  /** Calls back for each call or email that a stub accepts, until the returned function is called. */
  onCall(listener: (effect: OutsideEffect) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  close(): void {
    this.ports.close();
    this.instruments.outside.close();
  }
}
