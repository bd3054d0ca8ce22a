import type { ScenarioTools } from "../../contracts/app-scenario.ts";
import { normalizeUrlPath, redactAndTruncate } from "../../core/secrets.ts";
import { registerBodySecrets } from "../../core/seen-secrets.ts";
import { type Answer, type Outcome, parseBody, type Tables } from "../data/outcome.ts";
import { Stubs } from "../providers/stubs.ts";
import { type Cookies, createClient, makeCookies, type SendRequest } from "./client.ts";
import { scenarioError } from "./file.ts";
import { type LoadedScenario, toScenarioError } from "./load.ts";
import { RESPONSE_TIMEOUT_MS, type Testbed } from "./testbed.ts";

const RETRY_LATER_STATUSES = [409, 423, 429];

/** Runs a scenario's setup and actions against the user's service, and reads the resulting data. */
export class ScenarioExecutor {
  /** Descriptions of the setup requests that got an error response. */
  readonly refusals: string[] = [];
  readonly stubs: Stubs;
  readonly testbed: Testbed;
  private readonly scenario: LoadedScenario;
  private readonly cwd: string;
  /**
   * The errors of requests that got no response. Any other error that an action throws is a bug in the user's scenario
   * file.
   */
  private readonly networkErrors = new WeakSet<object>();
  private readonly routes = new WeakMap<Response, string>();
  private readonly setupCookies: Cookies[] = [];
  /** The requests that await their response. */
  private readonly unanswered = new Set<{ sentMs: number }>();
  private state: unknown;
  private isInSetup = true;

  constructor(scenario: LoadedScenario, testbed: Testbed, cwd: string) {
    this.scenario = scenario;
    this.testbed = testbed;
    this.cwd = cwd;
    this.stubs = new Stubs(scenario, testbed);
  }

  async setUp(): Promise<void> {
    const tools: ScenarioTools = {
      client: (defaults) => {
        const cookies = makeCookies();
        if (this.isInSetup) this.setupCookies.push(cookies);
        return createClient(this.send, defaults, cookies);
      },
      received: this.stubs.received,
    };
    try {
      this.state = this.scenario.setup ? await this.scenario.setup(tools) : tools;
    } catch (error) {
      throw toScenarioError("The setup of the scenario failed", error, this.cwd, this.refusals);
    }
    this.isInSetup = false;
  }

  /** Saves every client's cookies, and returns a function that restores them. */
  keepCookies(): () => void {
    const jars = this.setupCookies.map(({ jar }) => jar);
    return () => {
      for (const [index, jar] of jars.entries()) this.setupCookies[index]!.jar = jar.cloneSync()!;
    };
  }

  /** How long the oldest unanswered request has waited. 0 if there is none. */
  get longestWaitMs(): number {
    return Math.max(0, ...[...this.unanswered].map(({ sentMs }) => this.testbed.nowMs() - sentMs));
  }

  private readonly send: SendRequest = async (path, init) => {
    // Validate the request first, so that an invalid one is reported as a scenario error instead of a network failure.
    new Request(`http://service${path}`, init);
    const request = { sentMs: this.testbed.nowMs() };
    this.unanswered.add(request);
    try {
      const response = await this.testbed.send(path, { signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS), ...init });
      const text = await response.clone().text();
      registerBodySecrets(parseBody(text));
      this.routes.set(response, `${init.method ?? "GET"} ${normalizeUrlPath(path.split("?", 1)[0]!)}`);
      if (this.isInSetup && response.status >= 400)
        this.refusals.push(
          `In the setup, ${init.method ?? "GET"} ${redactAndTruncate(path, 80)} got ${response.status}: ${redactAndTruncate(text, 300).replace(/\s+/g, " ")}`,
        );
      return response;
    } catch (error) {
      this.networkErrors.add(Object(error));
      throw error;
    } finally {
      this.unanswered.delete(request);
      await this.stubs.callBack();
    }
  };

  async act(action: string): Promise<Answer> {
    let response: unknown;
    try {
      response = await this.scenario.actions[action]!(this.state);
    } catch (error) {
      if (this.networkErrors.has(Object(error))) return { action, status: 0, isBusy: false, body: null };
      throw toScenarioError(`The action "${action}" failed`, error, this.cwd);
    }
    if (!isResponse(response))
      throw scenarioError(
        `The action "${action}" must return the response to its request, as in ({ ann }) => ann("/orders").`,
      );
    const { status, headers } = response;
    const isBusy = RETRY_LATER_STATUSES.includes(status) || (status === 503 && headers.has("retry-after"));
    const route = this.routes.get(response);
    return {
      action,
      route,
      status,
      isBusy,
      body: await readBody(response),
      location: redirectPath(headers),
    };
  }

  /** Reads the changed rows and the external calls, without sending the service a request. */
  async readEffects(): Promise<Tables> {
    return { ...(await this.testbed.readTables()), ...this.stubs.listCalls() };
  }

  async readOutcome(answers: Answer[]): Promise<Outcome> {
    const tables = { ...(await this.readEffects()), ...(await this.observe()) };
    return {
      answers,
      tables,
      extraWork: await this.testbed.countExtraWork?.(),
      reusedKeys: this.stubs.listReusedKeys(),
      assumedIdempotent: this.stubs.listAssumedIdempotent(),
      deduplicatedCalls: this.stubs.listDeduplicatedCalls(),
      clock: { fromMs: this.testbed.startedAtMs, untilMs: Date.now() },
      tookMs: this.testbed.nowMs(),
    };
  }

  private async observe(): Promise<Tables> {
    if (!this.scenario.observe) return {};
    try {
      const reads = await Promise.all([await this.scenario.observe(this.state)].flat().map(toPlainData));
      const rows = [Object.fromEntries(reads.map((read, index) => [`read${index + 1}`, read]))];
      return { observe: { source: "reads", rows } };
    } catch (error) {
      if (!this.networkErrors.has(Object(error))) throw toScenarioError("observe failed", error, this.cwd);
      return { observe: { source: "reads", rows: [{ read1: "no answer" }] } };
    }
  }
}

/**
 * Returns the Location header without its host and ids: `https://shop.example/orders/7?error=1` becomes
 * `/orders/*?error=*`.
 */
const redirectPath = (headers: Headers): string | undefined =>
  headers
    .get("location")
    ?.replace(/^\w+:\/\/[^/]*/, "")
    .replace(/[^?&=]+/g, normalizeUrlPath);

/**
 * Recognises a Response without `instanceof`, because a framework such as Hono may replace the global class in virtual
 * time.
 */
const isResponse = (value: unknown): value is Response => Object.prototype.toString.call(value) === "[object Response]";

const readBody = async (response: Response): Promise<unknown> =>
  response.bodyUsed ? null : parseBody(await response.text());

async function toPlainData(promised: unknown): Promise<unknown> {
  const read = await promised;
  if (isResponse(read)) return { status: read.status, body: await readBody(read) };
  const isPlain = typeof read === "object" && read !== null && !Array.isArray(read) && !(read instanceof Date);
  if (!isPlain) return JSON.parse(JSON.stringify(read ?? null));
  return Object.fromEntries(
    await Promise.all(Object.entries(read).map(async ([name, inner]) => [name, await toPlainData(inner)])),
  );
}
