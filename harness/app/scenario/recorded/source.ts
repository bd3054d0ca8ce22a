// Makes actions of the user's own tests: they run once through a proxy, and each distinct writing request becomes a scenario.

import type { ScenarioTools } from "../../../contracts/app-scenario.ts";
import { UsageError } from "../../../core/errors.ts";
import { importTypeScript } from "../../../core/load-module.ts";
import { count } from "../../../core/words.ts";
import { loadSqlParser } from "../../../postgres/parser.ts";
import type { RouteRow } from "../../../results/simulation-schema.ts";
import { connectTo, startBalancer } from "../../program/http.ts";
import { quotedLines, runCommand } from "../../program/shell.ts";
import { type Additions, loadAdditions, type Scenario } from "../load.ts";
import type { Outline } from "../trial.ts";
import type { Checkpoint } from "../warm/data.ts";
import type { Deployment } from "../warm/deployment.ts";
import type { ActionSource } from "../warm/runner.ts";
import { findBookkeeping } from "./changes.ts";
import { adviseOnBaseUrl } from "./own-process.ts";
import { isRead, type RecordedRequest, Recorder } from "./recorder.ts";

const refuseTests = (message: string): UsageError => new UsageError(message, { code: "BAD_TESTS" });

export class TestsSource implements ActionSource {
  /** Tests have many routes, and each is watched. */
  readonly watchMs = 300;
  outlines: Outline[] = [];
  unrecorded: RouteRow[] = [];
  bookkeeping: string[] = [];
  private readonly command: string;
  private readonly additions: Additions;
  private readonly tell: (sentence: string) => void;
  /** The player has this object before the requests are known. */
  private actions: Scenario["actions"] = {};

  /** @param scenario the file with `services` and `ignore` @throws UsageError */
  static async open(
    command: string,
    scenario: string | undefined,
    cwd: string,
    tell: (sentence: string) => void,
  ): Promise<TestsSource> {
    await loadSqlParser();
    return new TestsSource(
      command,
      scenario === undefined ? {} : await loadAdditions(scenario, cwd, importTypeScript),
      tell,
    );
  }

  private constructor(command: string, additions: Additions, tell: (sentence: string) => void) {
    this.command = command;
    this.additions = additions;
    this.tell = tell;
  }

  async load(): Promise<Scenario> {
    this.actions = {};
    return { ...this.additions, actions: this.actions };
  }

  async setUp(deployment: Deployment): Promise<Map<string, Checkpoint>> {
    const recorder = await this.record(deployment);
    const isFirst = this.outlines.length === 0;
    if (isFirst) this.bookkeeping = findBookkeeping([...recorder.reads.values()]);
    const ignore = [...(this.additions.ignore ?? []), ...this.bookkeeping];
    const counts = (field: string) => !ignore.some((entry) => field === entry || field.startsWith(`${entry}.`));
    const requests = recorder.requests.filter(
      ({ method, status, fields }) => fields.some(counts) || (!isRead(method) && status < 400),
    );
    const common = { idempotent: [], ignore, hosts: Object.keys(this.additions.services ?? {}) };
    const outlines: Outline[] = [];
    const checkpoints = new Map<string, Checkpoint>();
    for (const [index, request] of requests.entries()) {
      const { name, status, checkpoint, fields, wroteElsewhere } = request;
      const recorded = { status, hasWritten: wroteElsewhere || fields.some(counts) };
      const next = requests[index + 1];
      const own: Outline[] = [{ ...common, name, actions: [name], recorded }];
      const isCounted = (row: string) =>
        fields.some((field) => counts(field) && `${field}.`.startsWith(`${row.split(" ", 1)[0]}.`));
      if (next?.rows.some((row) => request.rows.includes(row) && isCounted(row)))
        own.push({ ...common, name: `${name} + ${next.name}`, actions: [name, next.name], recorded, isPairOnly: true });
      this.actions[name] = makeAction(request);
      outlines.push(...own);
      for (const outline of own) checkpoints.set(outline.name, checkpoint);
    }
    if (!isFirst) return checkpoints;
    this.outlines = outlines;
    this.unrecorded = [...recorder.unrecorded.values()];
    if (requests.length + this.unrecorded.length > 0) return checkpoints;
    throw refuseTests(
      `The tests sent ${count(recorder.seen, "request")}, and none wrote anything. Name tests that change data.`,
    );
  }

  private async record(deployment: Deployment): Promise<Recorder> {
    const { processes, data, player, bed, signal, options } = deployment;
    const recorder = new Recorder(deployment);
    let isRecording = false;
    const proxy = await startBalancer({
      workers: 1,
      // The tests get one process, as they do without Holdfast.
      connect() {
        const server = bed.frontUrl ? processes.nextServer() : processes.servers[0];
        return server && connectTo(server.port, [server.host!]);
      },
      admit: (request, response) => (isRecording ? recorder.admit(request, response) : undefined),
      onAnswer: () => void (isRecording && player.standIns.callBack()),
    });
    signal.addEventListener("abort", proxy.close);
    const variables = { BASE_URL: proxy.url };
    await deployment.startService(variables);
    await data.beginJournal();
    await player.setUp();
    const { supervisor, cwd, onLine } = options;
    const env = await deployment.makeTestEnvironment(variables);
    const startMs = performance.now();
    isRecording = true;
    const { failure, lastLines } = await runCommand(
      this.command,
      { supervisor, cwd, env },
      { signal, onLine: (line) => onLine?.("tests", line) },
    );
    isRecording = false;
    await recorder.finish();
    if (recorder.seen === 0)
      throw refuseTests(
        `--tests '${this.command}' ${failure ? `${failure}, and ` : ""}sent no request to BASE_URL. ${await adviseOnBaseUrl(cwd)}\n${quotedLines(lastLines).trimStart()}`,
      );
    if (failure)
      throw refuseTests(
        `--tests '${this.command}' ${failure}. The tests must pass, on the data that --postgres makes. --show-output prints all lines.${quotedLines(lastLines)}`,
      );
    this.tell(
      `The tests passed in ${((performance.now() - startMs) / 1_000).toFixed(2)} s, and sent ${count(recorder.seen, "request")}.`,
    );
    await bed.watch("idle");
    await data.makeCheckpoint();
    // Through the proxy, a request has the host that its Origin and its cookies name.
    bed.frontUrl = proxy.url;
    return recorder;
  }
}

function makeAction({ method, url, headers, body }: RecordedRequest): Scenario["actions"][string] {
  const init = { method, headers, body: isRead(method) || body.length === 0 ? null : body };
  return (tools) => (tools as ScenarioTools).client()(url, init);
}
