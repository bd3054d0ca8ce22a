// A Vitest reporter that lists the tests that were skipped because this machine lacks something. With CI=true, they
// fail the run.
import type { Reporter, TestModule } from "vitest/node";

/**
 * Tests that do not apply to one release, queue or lock, on any machine. Each pattern matches `file > suite > test`.
 */
const NOT_APPLICABLE = [
  /^test\/compatibility\/(stored|plans|earlier-releases)\.test\.ts /,
  /bullmq-manual.* > a job that stalls too often/,
  /broken-.* > (keys are apart|a release with a token of somebody else|a release that comes too late|the lease ends at its TTL)/,
  // The quick tier runs with one loopback address, so other-machine.ts runs this test separately.
  /lock-worker.* > a worker binds a source address to every connection/,
];

export default class SkippedTests implements Reporter {
  onTestRunEnd(files: readonly TestModule[]): void {
    const skipped = files
      .flatMap((file) =>
        [...file.children.allTests("skipped")].map((test) => `${file.relativeModuleId} > ${test.fullName}`),
      )
      .filter((name) => !NOT_APPLICABLE.some((pattern) => pattern.test(name)));
    if (skipped.length === 0) return;
    console.log(
      `These tests were skipped, which fails the run if CI=true. Install what they need:\n  ${skipped.join("\n  ")}`,
    );
    if (process.env.CI === "true") process.exitCode = 1;
  }
}
