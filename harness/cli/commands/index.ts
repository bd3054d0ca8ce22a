import type { Command } from "../command.ts";

/** A command, without the code that runs it. */
interface CommandEntry {
  name: string;
  /** What the command does, without a full stop at the end. */
  summary: string;
  /** The heading under which `--help-all` lists it. */
  group: "Run" | "Look" | "Set up";
  load(): Promise<Command>;
}

/** Erases the types of the command's options, so that all commands have one type. */
const loaded = async (module: Promise<{ command: unknown }>): Promise<Command> => (await module).command as Command;

/** Every command, in the order of `--help-all`. */
export const commandIndex: readonly CommandEntry[] = [
  {
    name: "app",
    summary: "Tests your unmodified service, worker or cron job for race conditions and fault tolerance",
    group: "Run",
    load: () => loaded(import("./app.ts")),
  },
  {
    name: "lock",
    summary: "Tests and benchmarks a Redis lock: runs the same jobs with and without it, under the same faults",
    group: "Run",
    load: () => loaded(import("./lock.ts")),
  },
  {
    name: "matrix",
    summary: "Tests several locks against several failure cases, and prints a table with evidence for each failure",
    group: "Run",
    load: () => loaded(import("./matrix.ts")),
  },
  {
    name: "explore",
    summary: "Searches for fault schedules that break a lock or other Redis code, in virtual time and without a server",
    group: "Run",
    load: () => loaded(import("./explore.ts")),
  },
  {
    name: "converge",
    summary: "Tests whether replicas converge to the same, correct data, across thousands of schedules",
    group: "Run",
    load: () => loaded(import("./converge.ts")),
  },
  {
    name: "replay",
    summary: "Runs a stored plan or a counterexample again",
    group: "Run",
    load: () => loaded(import("./replay.ts")),
  },
  {
    name: "compare",
    summary: "Compares two results, or runs two configurations or builds interleaved",
    group: "Run",
    load: () => loaded(import("./compare.ts")),
  },
  {
    name: "agent",
    summary: "Takes shards of harness converge or explore from a shared queue, to spread a run over several machines",
    group: "Run",
    load: () => loaded(import("./agent.ts")),
  },
  {
    name: "worker",
    summary: "Joins a lock test that was started on another machine, and runs some of its workers here",
    group: "Run",
    load: () => loaded(import("./worker.ts")),
  },
  {
    name: "proxy",
    summary: "Starts only the fault proxy, with the HTTP API of Toxiproxy 2",
    group: "Run",
    load: () => loaded(import("./proxy.ts")),
  },
  {
    name: "lab",
    summary: "An introduction to replicas, step by step: two regions, and a broken link between them",
    group: "Run",
    load: () => loaded(import("./lab.ts")),
  },
  {
    name: "bench",
    summary: "Runs microbenchmarks of locks, CRDTs, clocks, the latency histogram and the fault proxy",
    group: "Run",
    load: () => loaded(import("./bench.ts")),
  },
  {
    name: "accept",
    summary: "Records a run's findings as known, so that only new findings fail later runs",
    group: "Look",
    load: () => loaded(import("./accept.ts")),
  },
  {
    name: "report",
    summary: "Regenerates the reports of stored runs",
    group: "Look",
    load: () => loaded(import("./report.ts")),
  },
  {
    name: "check",
    summary: "Rechecks a run's stored event history",
    group: "Look",
    load: () => loaded(import("./check.ts")),
  },
  {
    name: "merge",
    summary: "Merges the results of several machines (--shard) into one",
    group: "Look",
    load: () => loaded(import("./merge.ts")),
  },
  {
    name: "export",
    summary: "Exports a run's event history in other formats, such as CSV or Jepsen's EDN",
    group: "Look",
    load: () => loaded(import("./export.ts")),
  },
  {
    name: "list",
    summary: "Lists locks, faults, queues, jobs, checks, CRDTs, oracles and so on",
    group: "Look",
    load: () => loaded(import("./list.ts")),
  },
  {
    name: "schema",
    summary: "Prints the JSON Schema of a result or of the configuration file",
    group: "Look",
    load: () => loaded(import("./schema.ts")),
  },
  {
    name: "doctor",
    summary: "Checks this machine: Redis, ports, timers, noise",
    group: "Set up",
    load: () => loaded(import("./doctor.ts")),
  },
  {
    name: "init",
    summary: "Writes a configuration file, an example lock, an example CRDT and a CI workflow",
    group: "Set up",
    load: () => loaded(import("./init.ts")),
  },
  {
    name: "completion",
    summary: "Prints a script that completes commands, options and names in your shell",
    group: "Set up",
    load: () => loaded(import("./completion.ts")),
  },
];
