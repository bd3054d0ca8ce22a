// Reads, validates and checks the history in a folder, builds the result, and writes the report to the same folder.
// Prints the memory use and the durations as JSON. Each duration is given as both wall time and CPU time, in ms.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { readStoredHistory } from "../../../harness/history/read.ts";
import { assembleLockResult, judgeRun } from "../../../harness/lock/judge-run.ts";
import { htmlReporter } from "../../../reports/html/page.ts";
import { syntheticPlan } from "../synthetic-history.ts";

const [folder = "."] = process.argv.slice(2);
const plan = syntheticPlan();
const now = () => ({ wallMs: performance.now(), cpuMs: (process.cpuUsage().user + process.cpuUsage().system) / 1000 });
const started = now();
const { armRounds, events } = await readStoredHistory(folder);
const read = now();
const outcome = judgeRun({ plan, armRounds }, { scenarios: [] });
const checked = now();
const result = assembleLockResult({ plan, armRounds }, outcome, {
  id: "bench",
  startedAt: "2026-01-01T00:00:00.000Z",
  durationMs: 0,
  argv: [],
  config: {},
  replay: "",
  tool: { version: "0", commit: null, dirty: null },
  environment: { node: process.version, os: "", cpu: "", cores: 1 },
  plan: { file: "plan.json", sha256: "", faultsText: "" },
});
const assembled = now();
const context = { folder, cwd: folder, colour: false, width: 100, environment: {} };
const report = htmlReporter.onResult(result, context).files?.["report.html"] ?? "";
writeFileSync(join(folder, "report.html"), report);
const reported = now();
console.log(
  JSON.stringify({
    events,
    findings: outcome.findings.length,
    checkErrors: outcome.checkErrors,
    status: result.status,
    read: between(started, read),
    check: between(read, checked),
    assemble: between(checked, assembled),
    report: between(assembled, reported),
    reportBytes: Buffer.byteLength(report),
    peakMegabytes: process.resourceUsage().maxRSS / 1024,
  }),
);

function between(from: ReturnType<typeof now>, to: ReturnType<typeof now>) {
  return { wallMs: Math.round(to.wallMs - from.wallMs), cpuMs: Math.round(to.cpuMs - from.cpuMs) };
}
