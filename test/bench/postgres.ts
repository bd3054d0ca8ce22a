import { readFileSync } from "node:fs";
import { join } from "node:path";
import { findSimulation } from "../../harness/commands/simulation/find.ts";
import { COMMAND_FAULTS } from "../../harness/contracts/search-faults.ts";
import { type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { MAIN_DATABASE } from "../../harness/postgres/address.ts";
import { Backend } from "../../harness/postgres/backend.ts";
import { preparePostgresRuntime } from "../../harness/postgres/data-folder.ts";
import { findPostgres } from "../../harness/postgres/find.ts";
import { startPostgres } from "../../harness/postgres/server.ts";
import { chooseFaultDurationsMs, FaultSearchStrategy, listFaultVariants } from "../../harness/search/strategy.ts";
import { Cluster } from "../../harness/simulation/postgres/cluster.ts";
import { IN_LOCKSTEP } from "../../harness/simulation/postgres/variant.ts";
import { startWatchedProcess } from "../../harness/simulation/process/simulation-process.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { sized } from "./size.ts";

const ROUNDS = sized(5, 1);
const STEPS = sized(100, 5);

/** Measures how much CPU time PostgreSQL adds to a schedule. Requires Linux, because it reads /proc. */
export const postgres: Benchmark = {
  name: "PostgreSQL",
  method: `Processor time of Node and the server, in ${ROUNDS} rounds of ${STEPS} after one to warm up. The schedules are those of a search of cache-and-row, and of cache-aside, whose database is an HTTP stub. Before each reset, three tables are written. All other tables refer to one of them, and each has a sequence`,
  async run() {
    const supervisor = await startSupervisor({ runId: `bench-postgres-${process.pid}` });
    const ends: (() => unknown)[] = [];
    try {
      const bench = { supervisor, ends };
      const search = [await prepareSearch(bench, "cache-and-row"), await prepareSearch(bench, "cache-aside")];
      const resets = [await prepareResets(bench, 50), await prepareResets(bench, 3)];
      return [
        await compare("a schedule", "with a stub", search, 2),
        await compare("a reset of 50 tables", "of 3", resets, 1.5),
      ];
    } finally {
      for (const end of ends.reverse()) await end();
      await supervisor.close();
    }
  },
};

interface Bench {
  supervisor: Supervisor;
  ends: (() => unknown)[];
}

/** Runs one step, and resolves with its CPU time in ms. */
type Step = () => Promise<number>;

async function compare(name: string, peer: string, steps: Step[], atMost: number): Promise<Figure> {
  const rounds: number[][] = [];
  for (let round = 0; round <= ROUNDS; round++) {
    const ms = [0, 0];
    for (let count = 0; count < STEPS; count++) for (const side of [0, 1]) ms[side] += (await steps[side]()) / STEPS;
    if (round > 0) rounds.push(ms);
  }
  const [measured, other] = [0, 1].map((side) => `${median(rounds.map((ms) => ms[side])).toFixed(2)} ms`);
  const ratio = median(rounds.map(([ms, peerMs]) => ms / peerMs));
  return { name, measured, peer: `${peer}: ${other}`, ratio, goal: { atMost } };
}

async function startServer({ supervisor, ends }: Bench, schema: string) {
  const programs = await preparePostgresRuntime(await findPostgres({ supervisor }), supervisor);
  const { folder, end } = await startPostgres({ programs, supervisor, variant: IN_LOCKSTEP });
  ends.push(end);
  const backend = await Backend.open(folder, MAIN_DATABASE);
  await backend.query(schema).finally(() => backend.close());
  const cluster = await Cluster.open(folder);
  await cluster.keep().finally(() => cluster.close());
  const pid = Number.parseInt(readFileSync(join(folder, "data/postmaster.pid"), "utf8"), 10);
  return { folder, readCpuMs: () => readFamilyCpuMs(pid) };
}

/**
 * Returns the CPU time of a process and its children. The time of children that have exited has a resolution of only 10
 * ms.
 */
function readFamilyCpuMs(pid: number): number {
  const read = (of: number | string, file: string) => {
    try {
      return readFileSync(`/proc/${of}/${file}`, "utf8").split(" ");
    } catch {
      return ["0"];
    }
  };
  const living = [pid, ...read(pid, `task/${pid}/children`).filter(Boolean)];
  const [userTicks, systemTicks] = read(pid, "stat").slice(15, 17).map(Number);
  return living.reduce((ms, one) => ms + Number(read(one, "schedstat")[0]) / 1e6, 10 * (userTicks + systemTicks));
}

async function prepareSearch(bench: Bench, name: string): Promise<Step> {
  const simulation = findSimulation(name, ".");
  const owner = { supervisor: bench.supervisor, signal: new AbortController().signal };
  const child = startWatchedProcess("harness/simulation/virtual/entry.js", "inherit", owner);
  const schema = name === "cache-and-row" && readFileSync(join(simulation.file, "../schema.sql"), "utf8");
  const server = schema ? await startServer(bench, schema) : undefined;
  bench.ends.push(child.end);
  if (server) await child.call("usePostgres", server.folder);
  const first = await child.call("run", simulation, { schedule: { seed: 1, faults: [] }, keeps: "commands" });
  const strategy = new FaultSearchStrategy(
    1,
    first.commands,
    listFaultVariants(COMMAND_FAULTS, chooseFaultDurationsMs(first.times)),
  );
  let serverMs = server?.readCpuMs() ?? 0;
  return async () => {
    const schedule = strategy.next();
    const { cpuMs, serverCpuMs = 0, commands, gap } = await child.call("run", simulation, { schedule });
    if (gap) throw new Error(gap);
    strategy.learn(schedule, commands);
    const beforeMs = serverMs;
    serverMs = server?.readCpuMs() ?? 0;
    // `serverCpuMs` covers only backends, so it is replaced by the whole server's time, which includes the postmaster
    // and checkpointer.
    return cpuMs - serverCpuMs + serverMs - beforeMs;
  };
}

async function prepareResets(bench: Bench, tables: number): Promise<Step> {
  const children = Array.from(
    { length: tables - 1 },
    (_, index) => `create table child${index} (id serial primary key, parent int references parent, note text)`,
  );
  const schema = ["create table parent (id serial primary key); insert into parent default values", ...children];
  const { folder, readCpuMs } = await startServer(bench, schema.join(";"));
  const cluster = await Cluster.open(folder);
  bench.ends.push(() => cluster.close());
  return async () => {
    const backend = await cluster.take(MAIN_DATABASE);
    await backend.query(`insert into parent default values;
      insert into child0 (parent) values (2); insert into child1 (parent) values (2)`);
    await cluster.giveBack(backend, false);
    const [beforeMs, own] = [readCpuMs(), process.cpuUsage()];
    await cluster.reset();
    const { user, system } = process.cpuUsage(own);
    return (user + system) / 1e3 + readCpuMs() - beforeMs;
  };
}
