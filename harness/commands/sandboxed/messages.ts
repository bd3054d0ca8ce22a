// The calls between the process that the user started and the first process of its sandbox.
import type { KnownSecrets } from "../../core/secrets.ts";
import type { OutsideTask } from "../../sandbox/current.ts";
import type { ForwardedEndpoint } from "../../sandbox/forwarded-ports.ts";
import type { CommandIo } from "../io.ts";
import type { ProgressDisplay } from "../terminal.ts";

export interface SandboxOrder {
  /** What the entry point's `work` receives. */
  task: unknown;
  io: Pick<CommandIo, "cwd" | "argv" | "colour" | "width" | "isTerminal">;
  secrets: KnownSecrets;
  forwarded: readonly ForwardedEndpoint[];
  /** The files that Holdfast writes in the layer, and that must exist afterwards. */
  outputFiles: readonly string[];
}

export interface InsideApi {
  run(order: SandboxOrder): Promise<unknown>;
  abort(reason: string): void;
}

export interface OutsideApi extends ProgressDisplay, Pick<CommandIo, "stdout" | "stderr" | "setRunFolder"> {
  /** The secrets come with each task, because a report must redact those that the run has found. */
  perform(task: OutsideTask, args: unknown[], secrets: KnownSecrets): Promise<unknown>;
  keepFile(path: string, text: string): void;
}
