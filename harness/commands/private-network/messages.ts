import type { RunBegin } from "../../contracts/reporter.ts";
import type { KnownSecrets } from "../../core/secrets.ts";
import type { Result } from "../../results/result-schema.ts";
import type { CommandIo } from "../io.ts";
import type { RunRequest } from "../run.ts";
import type { ProgressDisplay } from "../terminal.ts";
import type { PrivateNetworkRunners } from "./recorders.ts";

export interface IsolatedRunRequest {
  name: keyof PrivateNetworkRunners;
  request: RunRequest;
  /** The reporters that also run in the private network's process, to update their files during the run. */
  liveReporters: string[];
  io: Pick<CommandIo, "environment" | "cwd" | "argv" | "colour" | "width">;
  secrets: KnownSecrets;
  allowedPorts: readonly number[];
}

/** The RPC methods of the process inside the private network. */
export interface IsolatedProcessApi {
  /** Executes the run. Rejects if an error ended the run, even if a partial result was stored. */
  record(order: IsolatedRunRequest): Promise<void>;
  abort(reason: string): void;
}

/** The RPC methods of the CLI process, which stays outside the private network. */
export interface HostProcessApi extends ProgressDisplay, Pick<CommandIo, "stdout" | "stderr" | "setRunFolder"> {
  begin(begin: RunBegin): void;
  recorded(result: Result, secrets: KnownSecrets): void;
}
