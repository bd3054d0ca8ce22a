import { createInterface } from "node:readline";
import { tryParseJson } from "../try-or.ts";
import {
  cleanUp,
  createCleanupSystem,
  emptyCleanupRegistry,
  type SupervisorReply,
  type SupervisorRequest,
  serializeSupervisorMessage,
  updateCleanupRegistry,
} from "./cleanup.ts";

// The supervisor process: reads resource registrations from standard input, and cleans up the remaining resources when
// the input closes.

/** Signals that a terminal, a shell or `kill` can send. A supervisor ignores them. Only the end of its pipe ends it. */
const IGNORED_SIGNALS = ["SIGINT", "SIGHUP", "SIGTERM", "SIGQUIT", "SIGUSR2", "SIGPIPE"] as const;

for (const signal of IGNORED_SIGNALS) process.on(signal, () => {});
// Ignore output errors, because the main process and its terminal may already be gone.
process.stdout.on("error", () => {});
process.stderr.on("error", () => {});
const system = createCleanupSystem(process.argv[2] ?? "", process.ppid);
send({ type: "ready" });

const register = emptyCleanupRegistry();
let orderly = false;
for await (const line of createInterface({ input: process.stdin })) {
  // Skip invalid lines: the main process may have been killed in the middle of a write.
  const order = tryParseJson(line) as SupervisorRequest | undefined;
  if (order?.type === "close") orderly = true;
  else if (order) updateCleanupRegistry(register, order);
}
const report = await cleanUp(register, system, orderly ? 1 : 4);
if (orderly) send({ type: "cleaned", report });
else for (const failure of report.failed) process.stderr.write(`holdfast: ${failure}\n`);

function send(notice: SupervisorReply): void {
  process.stdout.write(serializeSupervisorMessage(notice));
}
