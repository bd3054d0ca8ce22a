import { expect, test } from "vitest";
import { applyRefusals } from "../../harness/commands/sandboxed/judge-refusals.ts";
import { inferRefusedWrites } from "../../harness/sandbox/explain.ts";
import { choosePathToAllow } from "../../harness/sandbox/refusal.ts";

const held = (name) => ({ name, state: "held", tested: {} });
const violated = (name, isKnown) => ({ name, state: "violated", message: "", isKnown });

test.each([
  ["app", "passed", [held("idempotent")], "unknown"],
  ["app", "passed", [violated("idempotent", true)], "unknown"],
  ["app", "failed", [violated("idempotent")], "unknown"],
  ["app", "interrupted", [held("idempotent")], "interrupted"],
  ["lock", "failed", [violated("no crash")], "unknown"],
  ["lock", "failed", [violated("no crash"), violated("mutual exclusion")], "failed"],
  ["converge", "failed", [violated("convergence")], "failed"],
  ["matrix", "failed", [], "failed"],
])("after a refusal, a run of %s that has %s with %j is %s", (kind, status, properties, expected) => {
  const result = { kind, status, statusReason: "", properties };
  expect(applyRefusals(result, ["Add --allow-port 1."]).status).toBe(expected);
  expect(applyRefusals(result, [])).toBe(result);
});

test.each([
  "OSError: [Errno 30] Read-only file system: '/var/log/app.log'",
  "/app/lock.mjs could not be loaded: EOVERFLOW: value too large for defined data type, open '/var/log/app.log'",
  "/app/run.rb:3:in 'File#initialize': Read-only file system @ rb_sysopen - /var/log/app.log (Errno::EROFS)",
  "open /var/log/app.log: read-only file system",
  "sh: 1: cannot create /var/log/app.log: Read-only file system",
  "file_put_contents(/var/log/app.log): Failed to open stream: Read-only file system in /app/job.php on line 3",
])("the refused path is read from: %s", (line) => {
  expect(inferRefusedWrites(line, { files: "layered" })).toEqual([{ action: "write", target: "/var/log/app.log" }]);
});

test.each([
  ["/srv/shop/logs/app.log", "/srv/shop/logs"],
  ["/srv/shop/app.log", "/srv/shop/app.log"],
  ["/srv/app.log", "/srv/app.log"],
  ["/app.log", "/app.log"],
])("the advice for %s allows only %s", (target, path) => {
  expect(choosePathToAllow(target, { protected: ["/srv/shop"] })).toBe(path);
});

test("the advice on a port is not repeated if the verdict's reason already has it", () => {
  const result = { kind: "app", status: "unknown", statusReason: "Add --allow-port 9200.", properties: [] };
  const { statusReason } = applyRefusals(result, ["Try --allow-port 9200.", "Try --allow-port 920."]);
  expect(statusReason).toBe("Add --allow-port 9200.\nTry --allow-port 920.");
});
