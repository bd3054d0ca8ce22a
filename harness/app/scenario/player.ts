import { dirname } from "node:path";
import type { ScenarioTools } from "../../contracts/app-scenario.ts";
import type { Sim } from "../../contracts/simulation.ts";
import { cut } from "../../core/secrets.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import { fetchFrom } from "../../simulation/scene/sim.ts";
import { withoutIds } from "../../simulation/scene/timeline.ts";
import type { AppPlan } from "../plan.ts";
import { quotedLines } from "../program/shell.ts";
import { Service } from "../virtual/service.ts";
import { createClient, type Send } from "./client.ts";
import { readTables, skipIds } from "./database.ts";
import { refuseScenario } from "./file.ts";
import { explainMistake, type Scenario } from "./load.ts";
import { type Answer, type Outcome, parseBody, type Table } from "./outcome.ts";
import { type StandIns, startStandIns } from "./stand-ins.ts";

const START_WITHIN_MS = 30_000;
const ANSWER_WITHIN_MS = 60_000;
/** A service is quiet if it sends no command for this long. The idle workers of a queue ask more often. */
const QUIET_MS = 6_000;
const BUSY_STATUSES = [409, 423, 429];

/** Plays the parts of a scenario against the user's service, and reads what they leave. */
export class Player {
  /** The requests of the setup that got an error, each with its answer. */
  readonly refusals: string[] = [];
  readonly standIns: StandIns;
  private readonly scenario: Scenario;
  private readonly sim: Sim;
  private readonly scene: Scene;
  private readonly cwd: string;
  /** The errors of requests that got no answer. Any other error of an action is a mistake in the scenario. */
  private readonly networkErrors = new Set<unknown>();
  private workers: readonly Actor[] = [];
  private servers: readonly Actor[] = [];
  private turn = 0;
  private state: unknown;
  /** Undefined: the setup still runs. */
  private callsOfSetup: number | undefined;

  constructor(scenario: Scenario, sim: Sim, { scene, file }: AppPlace) {
    this.scenario = scenario;
    this.sim = sim;
    this.scene = scene;
    this.cwd = dirname(file);
    this.standIns = startStandIns(scenario, sim, scene);
  }

  async start(plan: AppPlan, place: AppPlace): Promise<void> {
    const { sim } = this;
    const service = new Service(sim, plan, place);
    await service.start();
    this.workers = service.workers;
    const listServers = () => this.workers.filter(({ ports }) => ports.size > 0);
    const isReady = () =>
      listServers().length > 0 && this.workers.every((actor) => actor.ports.size > 0 || actor.hasReachedRedis);
    while (!isReady() && sim.nowMs < (plan.startWithinMs ?? START_WITHIN_MS)) await sim.sleep(100);
    await sim.sleep(500);
    this.servers = listServers();
    if (this.servers.length > 0) return;
    const lines = sim.output.slice(-12).map(({ process, text }) => `${process} | ${text}`);
    throw refuseScenario(
      `No process listened. A scenario needs an HTTP server. Try --start-within.${quotedLines(lines)}`,
    );
  }

  /** @param variant runs with different numbers get other ids from the database, and begin at another process */
  async setUp(variant: number): Promise<void> {
    const tools: ScenarioTools = {
      client: (defaults) => createClient(this.send, defaults),
      received: this.standIns.received,
    };
    try {
      this.state = this.scenario.setup ? await this.scenario.setup(tools) : tools;
    } catch (error) {
      throw explainMistake("The setup of the scenario failed", error, this.cwd, this.refusals);
    }
    await this.awaitQuiet(QUIET_MS);
    if (variant > 0) await skipIds(this.scene, 7 * variant);
    this.turn = variant;
    this.callsOfSetup = this.standIns.received.length;
    this.scene.timeline?.clear();
  }

  private readonly send: Send = async (path, init) => {
    const { servers } = this;
    // A mistake in the request must not look like a failure of the network.
    new Request(`http://service${path}`, init);
    const first = this.turn++ % servers.length;
    const inTurn = [...servers.slice(first), ...servers.slice(0, first)];
    try {
      const response = await fetchFrom(this.scene, inTurn, path, {
        signal: AbortSignal.timeout(ANSWER_WITHIN_MS),
        ...init,
      });
      const text = await response.clone().text();
      if (this.callsOfSetup === undefined && response.status >= 400)
        this.refusals.push(
          `In the setup, ${init.method ?? "GET"} ${cut(path, 80)} got ${response.status}: ${cut(text, 300)}`,
        );
      return response;
    } catch (error) {
      this.networkErrors.add(error);
      throw error;
    }
  };

  async act(action: string): Promise<Answer> {
    let response: unknown;
    try {
      response = await this.scenario.actions[action]!(this.state);
    } catch (error) {
      if (this.networkErrors.has(error)) return { action, status: 0, isBusy: false, body: null };
      throw explainMistake(`The action "${action}" failed`, error, this.cwd);
    }
    if (!(response instanceof Response))
      throw refuseScenario(
        `The action "${action}" must return the response to its request, as in ({ ann }) => ann("/orders").`,
      );
    const { status, headers } = response;
    const isBusy = BUSY_STATUSES.includes(status) || (status === 503 && headers.has("retry-after"));
    return { action, status, isBusy, body: await readBody(response) };
  }

  /** Waits until the processes send no more commands, but no longer than about this. */
  async awaitQuiet(mostMs: number): Promise<void> {
    const { sim, scene } = this;
    const count = () =>
      this.workers.flatMap(({ name }) => scene.traffic.countCommands(name)).reduce((sum, kind) => sum + kind.count, 0);
    for (let waitedMs = 0; waitedMs < mostMs; waitedMs += QUIET_MS) {
      const before = count();
      await sim.sleep(QUIET_MS);
      if (count() === before) return;
    }
  }

  async readOutcome(answers: Answer[]): Promise<Outcome> {
    const tables = { ...(await readTables(this.scene)), ...this.listCalls() };
    if (!this.scenario.observe) return { answers, tables };
    try {
      const reads = await Promise.all([await this.scenario.observe(this.state)].flat().map(readObserved));
      const rows = [Object.fromEntries(reads.map((read, index) => [`read${index + 1}`, read]))];
      return { answers, tables: { ...tables, observe: { source: "reads", rows } } };
    } catch (error) {
      if (!this.networkErrors.has(error)) throw explainMistake("observe failed", error, this.cwd);
      return { answers, tables: { ...tables, observe: { source: "reads", rows: [{ read1: "no answer" }] } } };
    }
  }

  /** The calls that may change something outside. Those with one idempotency key are one call. */
  private listCalls(): Record<string, Table> {
    const tables: Record<string, Table> = {};
    const keys = new Set<string>();
    for (const [index, { url, method, headers, body }] of this.standIns.received.entries()) {
      const { host, pathname, search } = new URL(url);
      const key = headers["idempotency-key"] && `${host} ${headers["idempotency-key"]}`;
      const isRepeated = key && keys.has(key);
      if (key) keys.add(key);
      if (isRepeated || index < this.callsOfSetup! || /^(GET|HEAD|OPTIONS)$/.test(method)) continue;
      const isMail = method === "MAIL";
      const name = isMail ? "mail" : `${method} ${host}${withoutIds(pathname)}`;
      const row = isMail
        ? { to: pathname, subject: headers.subject ?? "", body }
        : { path: pathname + search, body: parseBody(body, headers["content-type"]) };
      tables[name] ??= { source: "calls", rows: [] };
      tables[name].rows.push(row);
    }
    return tables;
  }
}

const readBody = async (response: Response): Promise<unknown> =>
  response.bodyUsed ? null : parseBody(await response.text());

async function readObserved(promised: unknown): Promise<unknown> {
  const read = await promised;
  if (read instanceof Response) return { status: read.status, body: await readBody(read) };
  const isPlain = typeof read === "object" && read !== null && !Array.isArray(read) && !(read instanceof Date);
  if (!isPlain) return JSON.parse(JSON.stringify(read ?? null));
  return Object.fromEntries(
    await Promise.all(Object.entries(read).map(async ([name, inner]) => [name, await readObserved(inner)])),
  );
}
