import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { basename, dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { inspect } from "node:util";
import type { ProcessGroup, Sim, SimDuration, SimulationDefinition, SpawnOptions } from "../../contracts/simulation.ts";
import { parseDurationMs } from "../../core/config/units.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { registerArgumentSecrets } from "../../core/secrets.ts";
import { POSTGRES_ENVIRONMENT } from "../../postgres/address.ts";
import { DEFAULT_REDIS_VARIABLES, REDIS_ADDRESS } from "../../redis/default-address.ts";
import { RUNS_TO_END_PROPERTY } from "../../search/properties.ts";
import { toRequestListener } from "../../search/stub-listener.ts";
import { Actor, type ActorOptions } from "./actor.ts";
import { resolveFile } from "./resolve.ts";
import type { Scene } from "./scene.ts";
import type { Launch, SimulationStage } from "./stage.ts";
import { TEST } from "./traffic.ts";

/** The environment variables that point the test and its processes to the simulation's Redis and PostgreSQL. */
export const listVariables = ({ postgres }: Pick<SimulationStage, "postgres">): Record<string, string> =>
  postgres ? { ...DEFAULT_REDIS_VARIABLES, ...POSTGRES_ENVIRONMENT } : DEFAULT_REDIS_VARIABLES;
const HTTP_PORT = "3000";
const MAX_PROCESSES = 1_000;
/** A test that awaits anything but a `sim` method for this long is considered hung. */
const TEST_HANG_TIMEOUT_MS = 600_000;
const LISTENS_WITHIN_MS = 60_000;
/**
 * How long a request waits for a group's slower processes to listen once one is ready. The others may be standbys that
 * never listen.
 */
const STARTS_TOGETHER_MS = 1_000;
/**
 * The assumed duration of `sim.run(fn)`, which bounds the length of faults. The actual duration depends on the faults
 * themselves.
 */
const WINDOW_OF_FUNCTION_MS = 60_000;

const mistake = (message: string) => new UsageError(message, { code: "BAD_SIMULATION" });

/**
 * Runs the user's simulation function until it returns, throws or hangs. Call this in the test's own process context.
 * @param file the base for relative paths
 */
export async function runSimulationFunction(
  scene: Scene,
  file: string,
  definition: SimulationDefinition,
): Promise<void> {
  const { stage, switchboard } = scene;
  const heals: (() => Promise<void>)[] = [];
  let cancelDeadline = () => {};
  let deadlineMs = 0;
  const bePatient = (ms: number) => {
    if (stage.nowMs() + ms + TEST_HANG_TIMEOUT_MS / 2 <= deadlineMs) return;
    deadlineMs = stage.nowMs() + ms + TEST_HANG_TIMEOUT_MS;
    cancelDeadline();
    cancelDeadline = stage.after(ms + TEST_HANG_TIMEOUT_MS, () => {
      const message =
        "The simulation has waited for 10 minutes for something that does not happen. To let time pass, use sim.sleep.";
      scene.violate({ property: RUNS_TO_END_PROPERTY, message, atMs: stage.nowMs() });
    });
  };
  const sleep = (ms: number) => {
    bePatient(ms);
    return new Promise<void>((resolve) => {
      if (scene.steering) scene.steering.after(ms, () => stage.inTest(0, resolve));
      else stage.inTest(ms, resolve);
    });
  };
  const sim: Sim = {
    redis: { url: DEFAULT_REDIS_VARIABLES.REDIS_URL, ...REDIS_ADDRESS },
    get output() {
      return scene.output.read();
    },
    get messages() {
      return scene.messages.read();
    },
    exits: scene.exits,
    get nowMs() {
      return stage.nowMs();
    },
    spawn: (target, options = {}) => spawn(scene, programFile(target, file), options),
    service(host, handler) {
      if (!/^[\w.-]+(:\d+)?$/.test(host))
        throw mistake(`sim.service takes a host such as "pay.example", not "${host}".`);
      const server = createServer(
        toRequestListener(
          (request) => handler(request),
          (error) => scene.threw(error),
        ),
      ).listen(0);
      const accept = () => switchboard.ownPorts.get((server.address() as AddressInfo).port)!;
      switchboard.addStub(host, (client) => accept()(client));
    },
    always(name, check) {
      scene.invariants.push({ name: nameOf("always", name, check), check });
      scene.checked.add(name);
    },
    sometimes(name, isReached) {
      scene.situations.push({ name: nameOf("sometimes", name, isReached), isReached, wasReached: false });
    },
    async run(during) {
      const ms = typeof during === "function" ? WINDOW_OF_FUNCTION_MS : msOf("run", during);
      scene.runs += 1;
      scene.windowMs += ms;
      scene.hasSettled = false;
      try {
        await (typeof during === "function" ? during() : sleep(ms));
      } finally {
        scene.runs -= 1;
      }
    },
    async settle(duration = 0) {
      const ms = msOf("settle", duration);
      scene.hasSettled = true;
      scene.faults.healAll();
      for (const heal of heals.splice(0)) await heal();
      for (const actor of switchboard.actors) actor.restartNow();
      await sleep(ms);
    },
    sleep: async (duration) => sleep(msOf("sleep", duration)),
    async inject(faults) {
      scene.injections += 1;
      scene.note(TEST, "fault", faults);
      heals.push(await stage.inject(faults, switchboard.actors));
    },
  };
  bePatient(0);
  try {
    await definition.simulate(sim);
    scene.check();
  } catch (error) {
    scene.threw(error);
  }
  scene.isOver = true;
}

function programFile(target: string | URL, simulation: string): string {
  const path = target instanceof URL ? fileURLToPath(target) : String(target);
  try {
    return resolveFile(/^[./]/.test(path) ? path : `./${path}`, simulation);
  } catch {
    throw mistake(`sim.spawn: there is no file ${path} in ${dirname(simulation)}.`);
  }
}

function nameOf(method: string, name: unknown, check: unknown): string {
  if (typeof name === "string" && name !== "" && typeof check === "function") return name;
  throw mistake(`sim.${method} takes a name and a function: sim.${method}("a mail is sent", () => ...).`);
}

function msOf(method: string, duration: SimDuration): number {
  let ms: number;
  try {
    // Parse as `signed`, because only that mode accepts durations beyond the maximum of a real timer.
    ms = typeof duration === "string" ? parseDurationMs(duration, { signed: true }) : duration;
  } catch (error) {
    throw mistake(`sim.${method}: ${messageOf(error).replace("+60s", "15s")}`);
  }
  if (Number.isFinite(ms) && ms >= 0) return ms;
  throw mistake(`sim.${method} takes a duration such as "15s" or 15000, not ${inspect(duration)}.`);
}

export function spawn(
  scene: Scene,
  file: string,
  options: SpawnOptions,
  { preloads, cwd, ...own }: Pick<ActorOptions, "isSpared" | "graceMs"> & Pick<Launch, "preloads" | "cwd"> = {},
): ProcessGroup {
  const { count = 1, env, args = [], restart = true } = options;
  if (!Number.isInteger(count) || count < 1 || count > MAX_PROCESSES)
    throw mistake(`sim.spawn: count must be a whole number from 1 to ${MAX_PROCESSES}, not ${inspect(count)}.`);
  registerArgumentSecrets([...Object.entries(env ?? {}).flatMap((pair) => ["--env", pair.join("=")]), ...args]);
  const group = (options.name ?? basename(file).replace(/\..*/, "")).toLowerCase().replace(/[^a-z\d]+/g, "-");
  const { actors } = scene.switchboard;
  const started = Array.from({ length: count }, () => {
    const name = `${group}-${actors.filter((other) => other.group === group).length + 1}`;
    const number = actors.length + 1;
    const environment = { HOSTNAME: name, PORT: HTTP_PORT, ...listVariables(scene.stage), ...env };
    const launch = { name, file, args, preloads, cwd, env: environment, seed: scene.seed + 2 ** 32 * number };
    const actor = new Actor(launch, { group, number, restarts: restart, ...own }, scene.stage, scene.actorEvents);
    actors.push(actor);
    actor.start();
    return actor;
  });
  let turn = 0;
  return {
    processes: started.map((actor) => ({
      name: actor.name,
      target: `worker:${actor.number}`,
      fetch: (path, init) => fetchFrom(scene, [actor], path, init),
      send: (data) => actor.send(data),
      kill(signal = "SIGTERM") {
        scene.injections += 1;
        scene.note(actor.name, "fault", `gets ${signal}`);
        actor.signal(signal);
      },
    })),
    fetch(path, init) {
      const first = turn++ % count;
      return fetchFrom(scene, [...started.slice(first), ...started.slice(0, first)], path, init);
    },
  };
}

/** Sends an HTTP request to the first of `actors` that is listening on a port, or is about to. */
export async function fetchFrom(
  scene: Scene,
  actors: readonly Actor[],
  path: string,
  init?: RequestInit,
): Promise<Response> {
  // In a real replay, wait for a process that is still starting, so that the request reaches the same process as in
  // virtual time.
  const first = () => actors.find(({ ports, isStarting }) => ports.size > 0 || (scene.steering && isStarting));
  const listening = () => (first()?.ports.size ? first() : undefined);
  if (!listening())
    await waitUntil(scene, LISTENS_WITHIN_MS, () => !!listening() || !actors.some(({ isExpected }) => isExpected));
  // Processes that start together do not listen at the same moment. Wait briefly, so that the fastest does not get all
  // early requests.
  const isNextReady = () => !actors.find(({ ports, isStarting }) => ports.size > 0 || isStarting)?.isStarting;
  const ready = listening();
  const leftMs = ready ? ready.readyAtMs + STARTS_TOGETHER_MS - scene.stage.nowMs() : 0;
  if (leftMs > 0 && !isNextReady() && !scene.order.skipsStarting) {
    scene.hasWaitedForStart = true;
    await waitUntil(scene, leftMs, isNextReady);
  }
  // Disable keep-alive, so that this request cannot fail on a connection that an earlier fault broke.
  const headers = new Headers(init?.headers);
  if (!headers.has("connection")) headers.set("connection", "close");
  return await fetch(new URL(path, `http://${(listening() ?? actors[0]!).name}`), { ...init, headers });
}

/** Waits up to `mostMs` for a condition, which is rechecked whenever a process starts listening or exits. */
function waitUntil(scene: Scene, mostMs: number, isReached: () => boolean): Promise<void> {
  return new Promise((resolve) => {
    const goOn = () => {
      cancel();
      scene.onListening.delete(poll);
      scene.stage.inTest(0, resolve);
    };
    const poll = () => isReached() && goOn();
    const cancel = scene.stage.after(mostMs, goOn);
    scene.onListening.add(poll);
    poll();
  });
}
