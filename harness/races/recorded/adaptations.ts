// Workarounds for user tests that fail against the service that Holdfast starts. After a failed run, one workaround is
// enabled and the tests run again.
import { formatMilliseconds } from "../../core/words.ts";
import type { TestRunSummary } from "./diagnosis.ts";

/**
 * If Holdfast's restart of the service took this long, it may have made one of the user's tests time out. The shortest
 * common test timeout is Mocha's 2 s.
 */
const SLOW_RESTART_THRESHOLD_MS = 1_000;

export class FailingUserTestFixer {
  /**
   * A prefix such as `/api` to add to each request path, for tests that omit the prefix under which the real service
   * mounts its routes.
   */
  pathPrefix: string | undefined;
  /**
   * Whether to set PORT to the service's port for the user's tests. Off by default, as tests may start a server on PORT
   * but send requests to a hard-coded default.
   */
  sharesPort = false;
  /**
   * Whether to switch the service to the tests' database by rerouting its open connections. The default is a restart,
   * which can make a test time out.
   */
  movesSessions = false;
  /** One sentence for each workaround that is enabled, for the report. */
  readonly assumptions: string[] = [];

  /**
   * Changes one setting so that the user's failing tests may work in another run. Resolves with an explanation, or
   * undefined if no setting would help.
   */
  async adaptTo(facts: TestRunSummary, findPrefix: () => Promise<string | undefined>): Promise<string | undefined> {
    const sentence = this.avoidRestart(facts) ?? this.sharePort(facts) ?? (await this.addPrefix(facts, findPrefix));
    if (sentence) this.assumptions.push(sentence);
    return sentence;
  }

  private avoidRestart({ hasFailed, mentionsTimeout, restartMs }: TestRunSummary): string | undefined {
    if (this.movesSessions || !hasFailed || !mentionsTimeout || restartMs < SLOW_RESTART_THRESHOLD_MS) return undefined;
    this.movesSessions = true;
    return `Restarting the service on the tests' database delayed a test by ${formatMilliseconds(restartMs)}, so Holdfast moves the service's connections to that database instead.`;
  }

  private sharePort({ hasFailed, requests }: TestRunSummary): string | undefined {
    if (this.sharesPort || !hasFailed || requests > 0) return undefined;
    this.sharesPort = true;
    return "The tests did not reach the service, so Holdfast assumes that they read its port from PORT.";
  }

  private async addPrefix(
    { statuses }: TestRunSummary,
    findPrefix: () => Promise<string | undefined>,
  ): Promise<string | undefined> {
    if (this.pathPrefix || !statuses.has(404) || [...statuses].some((status) => status > 0 && status < 400))
      return undefined;
    this.pathPrefix = await findPrefix();
    return (
      this.pathPrefix &&
      `The service serves the tests' paths only under ${this.pathPrefix}, so Holdfast assumes that prefix for every request.`
    );
  }
}
