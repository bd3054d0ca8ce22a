// Implements `--tests`: runs the user's tests once through a recording proxy, and turns each distinct write request
// into a scenario to test for races.

import { join } from "node:path";
import type { ScenarioTools } from "../../contracts/app-scenario.ts";
import { TIMEOUT_MESSAGE_PATTERN, UsageError } from "../../core/errors.ts";
import { isTelemetryHost } from "../../core/host-names.ts";
import { importTypeScript } from "../../core/load-module.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { MovableSessions } from "../../postgres/movable-sessions.ts";
import { loadSqlParser } from "../../postgres/parser.ts";
import type { HttpRouteOutcome } from "../../results/simulation-schema.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { ANY_KEY, analyzeDataAccess, writesUnignoredData } from "../../service/data/access.ts";
import type { Checkpoint } from "../../service/data/data.ts";
import { NO_CATALOG } from "../../service/data/outcome.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import { connectTo, startBalancer } from "../../service/http.ts";
import { type LoadedScenario, loadStubsAndIgnores, type StubsAndIgnores } from "../../service/scenario/load.ts";
import type { ScenarioOutline } from "../../service/scenario/trial.ts";
import { outputFile, quotedLines, runCommand } from "../../service/shell.ts";
import type { ActionSource } from "../real/runner.ts";
import { FailingUserTestFixer } from "./adaptations.ts";
import { findFieldsWrittenByGets } from "./changes.ts";
import { TestDatabaseSwitcher } from "./database-switcher.ts";
import {
  describeAssumptions,
  explainNoUsableRequests,
  guessWhyTestsFail,
  parseFailedTestCount,
  suggestManualForwarding,
  type TestRunSummary,
  TestSqlTracker,
} from "./diagnosis.ts";
import { describeOriginalTestRequest, isReadMethod, type RecordedRequest } from "./distinct.ts";
import { sendAgain, toRequestInit } from "./exchange-io.ts";
import { listInstalledFrameworks } from "./frameworks.ts";
import { restoreRecordedHost } from "./headers.ts";
import { prepareForwarding } from "./own-process.ts";
import { addPrefix, findPathPrefix } from "./path-prefix.ts";
import { Recorder } from "./recorder.ts";
import { RouteNames } from "./route-names.ts";
import { scanSourceForUrlPaths, type UrlPathsInSource } from "./source-paths.ts";

/** Joins two request names into the name of the scenario in which they race. */
const REQUEST_PAIR_NAME_SEPARATOR = " + ";

const testsUsageError = (message: string): UsageError => new UsageError(message, { code: "BAD_TESTS" });

/** The state for recording one run of the user's tests. */
interface RecordingSession {
  recorder: Recorder;
  database: TestDatabaseSwitcher;
  statements: TestSqlTracker;
  /** Aborts to stop the user's tests early, once all requests that are needed have been recorded. */
  enough: AbortSignal;
}

export class RecordedRequestSource implements ActionSource {
  /**
   * How long to wait after each response for background writes. The default is short, because this wait is repeated for
   * every recorded route.
   */
  readonly backgroundWindowMs = 300;
  outlines: ScenarioOutline[] = [];
  unrecorded: HttpRouteOutcome[] = [];
  bookkeeping: string[] | undefined;
  /** Set if the recording is unusable and the user's tests must run again. The text tells the user why. */
  reasonToRunAgain: string | undefined;
  readonly adaptations = new FailingUserTestFixer();
  /**
   * The request names in the user's known-findings file. Recorded requests keep these names, so that the file's entries
   * still match.
   */
  knownNames: readonly string[] = [];
  private sourcePaths: UrlPathsInSource | undefined;
  private recorder: Recorder | undefined;
  /**
   * For tests that drop their tables in teardown: their total request count. A rerun stops them at the first DROP after
   * that many requests.
   */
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
  /**
   * One function per recorded request, which replays it. The object is filled in after recording and never replaced,
   * because the scenario already references it.
   */
  private actions: LoadedScenario["actions"] = {};
  /**
   * When a stored failure is replayed, the names of its requests. The user's tests are stopped as soon as they have
   * sent these.
   */
  private lastActions: string[] | undefined;
  private replayed: string[] = [];

  /**
   * Prepares to record the test `command`. `scenario` is an optional file with stubs and fields to ignore.
   * @throws UsageError
   */
  static async open(
    command: string,
    scenario: string | undefined,
    cwd: string,
    tell: (sentence: string) => void,
  ): Promise<RecordedRequestSource> {
    await loadSqlParser();
    return new RecordedRequestSource(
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

  /**
   * Prepares to replay a stored failure, stopping the tests once they have sent its requests. Older files lack the list
   * of ignored fields, and need the full test run.
   */
  stopAt({ trial = [], bookkeeping }: FaultSchedule): void {
    this.bookkeeping = bookkeeping;
    this.replayed = trial[0]?.split(REQUEST_PAIR_NAME_SEPARATOR) ?? [];
    this.lastActions = bookkeeping && trial[0]?.split(REQUEST_PAIR_NAME_SEPARATOR);
  }

  /** The report's "Not tested" entries. Untested routes are not included, because the route table lists them. */
  get leftOut(): string[] {
    const { refused, untestedWrites, failedTests, bookkeeping = [] } = this;
    return [
      ...(failedTests ? [`the remaining requests of ${failedTests} that failed`] : []),
      "races between different requests, unless they follow each other and change the same row (use --scenario for those)",
      "requests that run the same statements as an earlier request, except the last one to succeed before a rejection",
      ...(untestedWrites.length > 0 ? [`writes that no tested request sent (${untestedWrites.join(", ")})`] : []),
      ...(refused.length > 0
        ? [`routes that got only errors in the tests (${redactAndTruncate(refused.join(", "), 300)})`]
        : []),
      ...(bookkeeping.length > 0 ? [`bookkeeping data that GET requests also write (${bookkeeping.join(", ")})`] : []),
    ];
  }

  /** Lists the names of the write requests (POST, PUT and so on) that have been recorded so far. */
  listRecordedRoutes(): string[] {
    return (this.recorder?.listChosen() ?? []).filter(({ method }) => !isReadMethod(method)).map(({ name }) => name);
  }

  async load(): Promise<LoadedScenario> {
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
      .filter(({ method, status, fields }) => fields.some(counts) || (!isReadMethod(method) && status < 400));
    const common = { idempotent: [], ignore, hosts: Object.keys(this.additions.services ?? {}) };
    const outlines: ScenarioOutline[] = [];
    const checkpoints = new Map<string, Checkpoint>();
    /**
     * Adds a scenario that races a request against itself, or against `rival`. It starts from the data as it was before
     * the first request.
     */
    const addScenario = (request: RecordedRequest, rival?: RecordedRequest) => {
      const { status, checkpoint, fields, wroteElsewhere } = request;
      const played = rival ? [request, rival] : [request];
      const actions = played.map(({ name }) => name);
      const name = actions.join(REQUEST_PAIR_NAME_SEPARATOR);
      if (checkpoints.has(name)) return;
      const recorded = {
        status,
        origin: rival ? undefined : describeOriginalTestRequest(request),
        hasWritten: wroteElsewhere || fields.some(counts),
        changedFields: fields.filter(counts),
        priority: { isLikelyToRace: request.hasUnguardedWrite, commands: request.statements.length },
      };
      // Choose the Redis keys to check. If a request also writes rows, check only keys that it reads and then writes,
      // because the others are usually queues or sessions.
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
      // Also race this request against a following one that changes the same row: the very next request, and the next
      // with a new route or new changes.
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
          !isTelemetryHost(command.plainKind) &&
          writesUnignoredData(analyzeDataAccess(command, NO_CATALOG), ignoredTables),
      )
      .map(({ plainKind }) => plainKind);
    this.unrecorded = [...leftOut.values()];
    // If some of the user's tests failed, continue only if a request succeeded. A rejected request that merely wrote a
    // log row is not worth testing.
    const usable = requests.filter(({ status }) => !this.failedTests || status < 400);
    if (usable.length + this.unrecorded.length > 0) return checkpoints;
    throw this.refuseRun(
      `sent ${formatCountWithNoun(recorder.requestCount, "request")}, but no successful request wrote any data`,
    );
  }

  private async record(deployment: Deployment): Promise<Recorder> {
    const { processes, data, player, testbed, signal } = deployment;
    const enough = new AbortController();
    const statements = new TestSqlTracker();
    this.sourcePaths ??= scanSourceForUrlPaths(deployment.options.cwd);
    const { fixedWords, prefixes } = this.sourcePaths;
    const routes = new RouteNames(fixedWords, [...this.replayed, ...this.knownNames]);
    const recorder = new Recorder(deployment, [...this.replayed, ...this.outlines.map(({ name }) => name)], routes, {
      beforeRequest: (): Promise<void> => database.follow(),
      onAdded: () => {
        if (this.lastActions?.every((action) => recorder.listChosen().some(({ name }) => name === action)))
          enough.abort();
      },
    });
    const database = new TestDatabaseSwitcher(deployment, {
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
      // While the user's tests are recorded, send all requests to one service process, as would happen without
      // Holdfast. Replays use all processes.
      connect() {
        const server = testbed.frontUrl ? processes.nextServer() : processes.servers[0];
        return server && connectTo(server.port, [server.host!]);
      },
      rewritePath: (path) => addPrefix(path, this.adaptations.pathPrefix),
      admit: (request, response) => (isRecording ? recorder.admit(request, response) : restoreRecordedHost(request)),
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
      const findPrefix = () => findPathPrefix(recorder.notFound, prefixes, (request) => sendAgain(deployment, request));
      if (!enough.signal.aborted) this.reasonToRunAgain = await this.adaptations.adaptTo(facts, findPrefix);
      if (this.reasonToRunAgain) return recorder;
      for (const sentence of describeAssumptions(facts)) this.tell(sentence);
    }
    if (recorder.requestCount === 0) throw this.refuseRun("sent no request to the service");
    this.tell(summary);
    await testbed.observe("idle");
    await data.makeCheckpoint();
    // Replay requests through the recording proxy, which restores their recorded Host header.
    testbed.frontUrl = proxy.url;
    await recorder.repeatOverlapped();
    return recorder;
  }

  /**
   * Runs the tests. Failures are tolerated, because in-process mocks have no effect once another process serves the
   * requests.
   * @throws UsageError
   */
  private async runTests(
    deployment: Deployment,
    baseUrl: string,
    { recorder, database, statements, enough }: RecordingSession,
  ): Promise<{ facts: TestRunSummary; summary: string }> {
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
          counted = parseFailedTestCount(line) ?? counted;
          mentionsTimeout ||= TIMEOUT_MESSAGE_PATTERN.test(line);
          output.write(line);
          onLine?.("tests", line);
        },
      },
    );
    const seconds = ((performance.now() - startMs) / 1_000).toFixed(2);
    await output.close();
    // Wait for unfinished requests, because a test that timed out may have left one running in the service.
    await recorder.finish();
    const [notes, sent] = [readNotes(), formatCountWithNoun(recorder.requestCount, "request")];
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
    const hooks = recorder.requestCount === 0 ? listInstalledFrameworks(cwd).map(suggestManualForwarding) : [];
    this.refuseRun = (problem) =>
      testsUsageError(
        `--tests '${this.command}' ${failure ? `${failure}, and ` : ""}${problem}. ${explainNoUsableRequests(facts)}\n${hooks.join("")}${quotedLines(lastLines).trimStart()}`,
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
