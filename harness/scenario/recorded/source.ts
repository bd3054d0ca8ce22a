// Makes actions of the user's own tests: they run once through a proxy, and each distinct writing request becomes a scenario.

import { join } from "node:path";
import type { ScenarioTools } from "../../contracts/app-scenario.ts";
import { TIMEOUT_WORDS, UsageError } from "../../core/errors.ts";
import { isTelemetry } from "../../core/host-names.ts";
import { importTypeScript } from "../../core/load-module.ts";
import { cut } from "../../core/secrets.ts";
import { count } from "../../core/words.ts";
import { MovableSessions } from "../../postgres/movable-sessions.ts";
import { loadSqlParser } from "../../postgres/parser.ts";
import { connectTo, startBalancer } from "../../program/http.ts";
import { outputFile, quotedLines, runCommand } from "../../program/shell.ts";
import type { RouteRow } from "../../results/simulation-schema.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { loadStubsAndIgnores, type Scenario, type StubsAndIgnores } from "../load.ts";
import { NO_CATALOG } from "../outcome.ts";
import { ANY_KEY, readAccess, writesUnignoredData } from "../search/access.ts";
import type { ScenarioOutline } from "../trial.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Deployment } from "../warm/deployment.ts";
import type { ActionSource } from "../warm/runner.ts";
import { TestRunWorkarounds } from "./adaptations.ts";
import { findFieldsWrittenByGets } from "./changes.ts";
import {
  describeAssumptions,
  describeFailedHook,
  explainUselessTests,
  guessWhyTestsFail,
  readFailedTests,
  type TestFacts,
  TestStatements,
} from "./diagnosis.ts";
import { describeOrigin, isRead, type RecordedRequest } from "./distinct.ts";
import { listInstalledFrameworks } from "./frameworks.ts";
import { prepareForwarding } from "./own-process.ts";
import { addPrefix, findPathPrefix } from "./path-prefix.ts";
import { Recorder, toRequestInit } from "./recorder.ts";
import { RouteNames } from "./route-names.ts";
import { readSourcePaths, type SourcePaths } from "./source-paths.ts";
import { TestsDatabase } from "./tests-database.ts";

/** Joins two request names into the name of the scenario in which they race. */
const PAIR_SEPARATOR = " + ";

const testsUsageError = (message: string): UsageError => new UsageError(message, { code: "BAD_TESTS" });

/** The state for recording one run of the user's tests. */
interface Recording {
  recorder: Recorder;
  database: TestsDatabase;
  statements: TestStatements;
  /** Aborted to end the tests early, once the wanted requests are recorded. */
  enough: AbortSignal;
}

export class TestRequests implements ActionSource {
  /** How long each request is observed for background work. It is short, because it is spent once for every recorded route. */
  readonly backgroundWindowMs = 300;
  outlines: ScenarioOutline[] = [];
  unrecorded: RouteRow[] = [];
  bookkeeping: string[] | undefined;
  /** If set, the last recording is unusable, and the tests must run again for this reason. */
  reasonToRunAgain: string | undefined;
  readonly adaptations = new TestRunWorkarounds();
  /** The request names in the file of known findings. */
  knownNames: readonly string[] = [];
  private sourcePaths: SourcePaths | undefined;
  private recorder: Recorder | undefined;
  /** If set, the tests are stopped at the first DROP after this many requests. */
  private teardownAfter: number | undefined;
  private refused: string[] = [];
  private untestedWrites: string[] = [];
  /** How many of the user's tests failed, as text such as "2 tests". Undefined if all passed. */
  private failedTests: string | undefined;
  /** Builds the error for a test run without usable requests, including its diagnosis. */
  private refuseRun = (problem: string): UsageError => testsUsageError(problem);
  private readonly command: string;
  private readonly additions: StubsAndIgnores;
  private readonly tell: (sentence: string) => void;
  /** The actions that replay the recorded requests. The object is filled in place after recording, because the scenario already references it. */
  private actions: Scenario["actions"] = {};
  /** The tests are ended as soon as these requests are recorded. */
  private lastActions: string[] | undefined;
  /** The names of the requests in the counterexample that is being replayed. */
  private replayed: string[] = [];

  /** @param scenario the file with `services` and `ignore` @throws UsageError */
  static async open(
    command: string,
    scenario: string | undefined,
    cwd: string,
    tell: (sentence: string) => void,
  ): Promise<TestRequests> {
    await loadSqlParser();
    return new TestRequests(
      command,
      scenario === undefined ? {} : await loadStubsAndIgnores(scenario, cwd, importTypeScript),
      tell,
    );
  }

  private constructor(command: string, additions: StubsAndIgnores, tell: (sentence: string) => void) {
    this.command = command;
    this.additions = additions;
    this.tell = tell;
  }

  /** For a replay: stops the tests once the stored requests are recorded. Old schedules without `bookkeeping` need the full test run. */
  stopAt({ trial = [], bookkeeping }: FaultSchedule): void {
    this.bookkeeping = bookkeeping;
    this.replayed = trial[0]?.split(PAIR_SEPARATOR) ?? [];
    this.lastActions = bookkeeping && trial[0]?.split(PAIR_SEPARATOR);
  }

  /** What the verdict does not cover, apart from untested routes, for the report. */
  get leftOut(): string[] {
    const { refused, untestedWrites, failedTests, bookkeeping = [] } = this;
    return [
      "races between different requests, unless they follow each other and change the same row (use --scenario for those)",
      "requests that repeat the statements of an earlier one, except the last success before a rejection",
      ...(untestedWrites.length > 0 ? [`writes that no tested request sent (${untestedWrites.join(", ")})`] : []),
      ...(failedTests ? [`the remaining requests of ${failedTests} that failed`] : []),
      ...(refused.length > 0 ? [`routes that got only errors in the tests (${cut(refused.join(", "), 300)})`] : []),
      ...(bookkeeping.length > 0 ? [`bookkeeping data that GET requests also write (${bookkeeping.join(", ")})`] : []),
    ];
  }

  /** The writing routes that have been recorded so far. */
  listRecordedRoutes(): string[] {
    return (this.recorder?.listChosen() ?? []).filter(({ method }) => !isRead(method)).map(({ name }) => name);
  }

  async load(): Promise<Scenario> {
    this.actions = {};
    return { ...this.additions, actions: this.actions };
  }

  async setUp(deployment: Deployment): Promise<Map<string, Checkpoint>> {
    this.reasonToRunAgain = undefined;
    const recorder = await this.record(deployment);
    if (this.reasonToRunAgain) return new Map();
    const isFirst = this.outlines.length === 0;
    const { kept, reads, leftOut } = recorder.requests;
    this.bookkeeping ??= findFieldsWrittenByGets([...reads.values()]);
    const ignore = [...(this.additions.ignore ?? []), ...this.bookkeeping];
    const counts = (field: string) => !ignore.some((entry) => field === entry || field.startsWith(`${entry}.`));
    const requests = recorder
      .listChosen()
      .toSorted((a, b) => a.checkpoint.number - b.checkpoint.number)
      .filter(({ method, status, fields }) => fields.some(counts) || (!isRead(method) && status < 400));
    const common = { idempotent: [], ignore, hosts: Object.keys(this.additions.services ?? {}) };
    const outlines: ScenarioOutline[] = [];
    const checkpoints = new Map<string, Checkpoint>();
    /** Adds the scenario of one request, or of a pair. It starts with the data from before the first request. */
    const addScenario = (request: RecordedRequest, rival?: RecordedRequest) => {
      const { status, checkpoint, fields, wroteElsewhere } = request;
      const played = rival ? [request, rival] : [request];
      const actions = played.map(({ name }) => name);
      const name = actions.join(PAIR_SEPARATOR);
      if (checkpoints.has(name)) return;
      const recorded = {
        status,
        origin: rival ? undefined : describeOrigin(request),
        hasWritten: wroteElsewhere || fields.some(counts),
        priority: { isLikelyToRace: request.hasUnguardedWrite, commands: request.statements.length },
      };
      // If a request writes rows, compare only the Redis keys that it reads and rewrites. Others usually belong to queues or sessions.
      const comparedKeys = wroteElsewhere && !fields.some(counts) ? [ANY_KEY] : request.rewrittenKeys;
      outlines.push({ ...common, name, actions, recorded, ...(rival ? { isPairOnly: true } : { comparedKeys }) });
      checkpoints.set(name, checkpoint);
      for (const one of played)
        this.actions[one.name] = (tools) => (tools as ScenarioTools).client()(one.url, toRequestInit(one));
    };
    for (const [index, request] of requests.entries()) {
      addScenario(request);
      const later = requests.slice(index + 1).filter((other) => kept.includes(other));
      const isCounted = (row: string) =>
        request.fields.some((field) => counts(field) && `${field}.`.startsWith(`${row.split(" ", 1)[0]}.`));
      // Race each request against its successors if they change the same row: the next request, and the next that is not a mere variant of an earlier one.
      for (const next of [later[0], later.find(({ isVariant }) => !isVariant)])
        if (next?.rows.some((row) => request.rows.includes(row) && isCounted(row))) addScenario(request, next);
    }
    for (const pair of recorder.oppositeOrders.listPairs(requests)) addScenario(...pair);
    if (!isFirst) return checkpoints;
    const last = requests.at(-1);
    if (last && (await deployment.testbed.reset(last.checkpoint)).tables.length > 0) {
      this.reasonToRunAgain = "The tests drop their tables at the end, so Holdfast will stop them before that.";
      this.teardownAfter = recorder.requestCount;
    }
    this.outlines = outlines;
    this.refused = recorder.requests.listRefused();
    const ignoredTables = this.bookkeeping.map((field) => field.split(".", 1)[0]!).concat(ignore);
    this.untestedWrites = recorder
      .listUntestedWrites(requests)
      .filter(
        (command) =>
          !isTelemetry(command.plainKind) && writesUnignoredData(readAccess(command, NO_CATALOG), ignoredTables),
      )
      .map(({ plainKind }) => plainKind);
    this.unrecorded = [...leftOut.values()];
    // If tests failed, require a successful request. A rejected one that merely wrote a log row is not enough.
    const usable = requests.filter(({ status }) => !this.failedTests || status < 400);
    if (usable.length + this.unrecorded.length > 0) return checkpoints;
    throw this.refuseRun(`sent ${count(recorder.requestCount, "request")}, and none that succeeded wrote anything`);
  }

  private async record(deployment: Deployment): Promise<Recorder> {
    const { processes, data, player, testbed, signal } = deployment;
    const enough = new AbortController();
    const statements = new TestStatements();
    this.sourcePaths ??= readSourcePaths(deployment.options.cwd);
    const { fixedWords, prefixes } = this.sourcePaths;
    const routes = new RouteNames(fixedWords, [...this.replayed, ...this.knownNames]);
    const recorder = new Recorder(deployment, [...this.replayed, ...this.outlines.map(({ name }) => name)], routes, {
      beforeRequest: (): Promise<void> => database.follow(),
      onAdded: () => {
        if (this.lastActions?.every((action) => recorder.listChosen().some(({ name }) => name === action)))
          enough.abort();
      },
    });
    const database = new TestsDatabase(deployment, {
      followConnection: () => statements.follow(),
      inTurn: (step) => recorder.enqueue(step),
      mayDrop: () => {
        if (recorder.requestCount === this.teardownAfter) enough.abort();
        return !enough.signal.aborted;
      },
    });
    this.recorder = recorder;
    if (this.adaptations.movesSessions) testbed.movableSessions = new MovableSessions();
    let isRecording = false;
    const proxy = await startBalancer({
      workers: 1,
      // During recording, all requests go to one process, as they would without Holdfast.
      connect() {
        const server = testbed.frontUrl ? processes.nextServer() : processes.servers[0];
        return server && connectTo(server.port, [server.host!]);
      },
      rewritePath: (path) => addPrefix(path, this.adaptations.pathPrefix),
      admit: (request, response) => (isRecording ? recorder.admit(request, response) : undefined),
      onAnswer: () => void (isRecording && player.stubs.callBack()),
    });
    signal.addEventListener("abort", proxy.close);
    const variables = { BASE_URL: proxy.url };
    await deployment.startService(variables);
    await data.followDatabases();
    await player.setUp();
    player.stubs.isRecordingTests = true;
    isRecording = true;
    const { facts, summary } = await database.breakDeadlocksDuring(
      this.runTests(deployment, proxy.url, { recorder, database, statements, enough: enough.signal }),
    );
    isRecording = false;
    if (this.outlines.length === 0) {
      const findPrefix = () => findPathPrefix(recorder.notFound, prefixes, (request) => recorder.sendAgain(request));
      if (!enough.signal.aborted) this.reasonToRunAgain = await this.adaptations.adaptTo(facts, findPrefix);
      if (this.reasonToRunAgain) return recorder;
      for (const sentence of describeAssumptions(facts)) this.tell(sentence);
    }
    if (recorder.requestCount === 0) throw this.refuseRun("sent no request to the service");
    this.tell(summary);
    await testbed.observe("idle");
    await data.makeCheckpoint();
    // Replay through the same proxy, so that the Host header matches the recorded Origin and cookies.
    testbed.frontUrl = proxy.url;
    await recorder.repeatOverlapped();
    return recorder;
  }

  /** Runs the tests. Failures are tolerated, because in-process mocks have no effect once another process serves the requests. @throws UsageError */
  private async runTests(
    deployment: Deployment,
    baseUrl: string,
    { recorder, database, statements, enough }: Recording,
  ): Promise<{ facts: TestFacts; summary: string }> {
    const { supervisor, cwd, onLine, outputFolder } = deployment.options;
    const PORT = new URL(baseUrl).port;
    const plain = await deployment.makeTestEnvironment({ BASE_URL: baseUrl, PORT }, database.accept);
    const { env, readNotes } = prepareForwarding(
      this.adaptations.sharesPort ? { ...plain, PORT } : plain,
      baseUrl,
      cwd,
      supervisor,
    );
    const startMs = performance.now();
    const output = outputFile(join(outputFolder, "tests.log"));
    let counted: string | undefined;
    let mentionsTimeout = false;
    const { failure, lastLines } = await runCommand(
      this.command,
      { supervisor, cwd, env },
      {
        signal: AbortSignal.any([deployment.signal, enough]),
        onLine(line) {
          counted = readFailedTests(line) ?? counted;
          mentionsTimeout ||= TIMEOUT_WORDS.test(line);
          output.write(line);
          onLine?.("tests", line);
        },
      },
    );
    const seconds = ((performance.now() - startMs) / 1_000).toFixed(2);
    await output.close();
    // A test that timed out may have left a request waiting for the service.
    await recorder.finish();
    const [notes, sent] = [readNotes(), count(recorder.requestCount, "request")];
    const followed = [...new Set(database.followed.values())];
    const facts = {
      notes,
      statements,
      followed,
      deadlocks: database.deadlocks,
      statuses: recorder.writingStatuses,
      requests: recorder.requestCount,
      hasFailed: failure !== undefined,
      mentionsTimeout,
      restartMs: deployment.testbed.longestSwitchMs,
    };
    const hooks = recorder.requestCount === 0 ? listInstalledFrameworks(cwd).map(describeFailedHook) : [];
    this.refuseRun = (problem) =>
      testsUsageError(
        `--tests '${this.command}' ${failure ? `${failure}, and ` : ""}${problem}. ${explainUselessTests(facts)}\n${hooks.join("")}${quotedLines(lastLines).trimStart()}`,
      );
    if (enough.aborted)
      return {
        facts,
        summary: `The tests ran up to ${this.lastActions?.at(-1) ?? "their teardown"}, and sent ${sent}.`,
      };
    deployment.signal.throwIfAborted();

    this.failedTests = failure && (counted ?? "tests");
    const summary = failure
      ? `The tests ${failure} after ${seconds} s, and sent ${sent}. ${counted ?? "Some"} failed. ${guessWhyTestsFail(facts)} See output/tests.log in the run's folder.`
      : `The tests passed in ${seconds} s, and sent ${sent}.`;
    return { facts, summary };
  }
}
