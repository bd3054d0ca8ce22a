import type { Command } from "../command.ts";

/** A command, without the code that runs it. */
export interface CommandEntry {
  name: string;
  /** What the command does, without a full stop at the end. */
  summary: string;
  load(): Promise<Command>;
}

/** Erases the types of the command's options, so that all commands have one type. */
const loaded = async (module: Promise<{ command: unknown }>): Promise<Command> => (await module).command as Command;

/** Every command, in the order of the help. */
export const commandIndex: readonly CommandEntry[] = [
  {
    name: "scan",
    summary: "Lists what can be tested in this project, with a command for each",
    load: () => loaded(import("./scan.ts")),
  },
  {
    name: "lock",
    summary: "Tests and benchmarks a Redis lock: runs the same jobs with and without it, under the same faults",
    load: () => loaded(import("./lock.ts")),
  },
  {
    name: "converge",
    summary: "Tests whether replicas converge to the same, correct data, across thousands of schedules",
    load: () => loaded(import("./converge.ts")),
  },
  {
    name: "compare",
    summary: "Compares two results, or runs two configurations or builds interleaved",
    load: () => loaded(import("./compare.ts")),
  },
  {
    name: "app",
    summary: "Tests your unmodified service, worker or cron job for race conditions and fault tolerance",
    load: () => loaded(import("./app.ts")),
  },
  {
    name: "matrix",
    summary: "Tests several locks against several failure cases, and prints a table with evidence for each failure",
    load: () => loaded(import("./matrix.ts")),
  },
  {
    name: "explore",
    summary: "Searches for fault schedules that break a lock or other Redis code, in virtual time and without a server",
    load: () => loaded(import("./explore.ts")),
  },
  {
    name: "replay",
    summary: "Runs a stored plan or a counterexample again",
    load: () => loaded(import("./replay.ts")),
  },
  {
    name: "agent",
    summary: "Takes shards of harness converge or explore from a shared queue, to spread a run over several machines",
    load: () => loaded(import("./agent.ts")),
  },
  {
    name: "worker",
    summary: "Joins a lock test that was started on another machine, and runs some of its workers here",
    load: () => loaded(import("./worker.ts")),
  },
  {
    name: "proxy",
    summary: "Starts only the fault proxy, with the HTTP API of Toxiproxy 2",
    load: () => loaded(import("./proxy.ts")),
  },
  {
    name: "lab",
    summary: "An introduction to replicas, step by step: two regions, and a broken link between them",
    load: () => loaded(import("./lab.ts")),
  },
  {
    name: "bench",
    summary: "Runs microbenchmarks of locks, CRDTs, clocks, the latency histogram and the fault proxy",
    load: () => loaded(import("./bench.ts")),
  },
  {
    name: "accept",
    summary: "Records a run's findings as known, so that only new findings fail later runs",
    load: () => loaded(import("./accept.ts")),
  },
  {
    name: "report",
    summary: "Regenerates the reports of stored runs",
    load: () => loaded(import("./report.ts")),
  },
  {
    name: "check",
    summary: "Rechecks a run's stored event history",
    load: () => loaded(import("./check.ts")),
  },
  {
    name: "merge",
    summary: "Merges the results of several machines (--shard) into one",
    load: () => loaded(import("./merge.ts")),
  },
  {
    name: "export",
    summary: "Exports a run's event history in other formats, such as CSV or Jepsen's EDN",
    load: () => loaded(import("./export.ts")),
  },
  {
    name: "list",
    summary: "Lists locks, faults, queues, jobs, checks, CRDTs, oracles and so on",
    load: () => loaded(import("./list.ts")),
  },
  {
    name: "schema",
    summary: "Prints the JSON Schema of a result or of the configuration file",
    load: () => loaded(import("./schema.ts")),
  },
  {
    name: "doctor",
    summary: "Checks this machine: Redis, ports, timers, noise",
    load: () => loaded(import("./doctor.ts")),
  },
  {
    name: "init",
    summary: "Scans this project, and writes a configuration file, examples and a CI workflow",
    load: () => loaded(import("./init.ts")),
  },
  {
    name: "completion",
    summary: "Prints a script that completes commands, options and names in your shell",
    load: () => loaded(import("./completion.ts")),
  },
];
