import type { ChildProcess } from "node:child_process";
import type { HistoryHeader } from "../../contracts/history.ts";
import { RpcChannel, type RpcPort } from "../../core/channel.ts";
import { messageOf } from "../../core/errors.ts";
import { type NodeChild, startNodeChild } from "../../core/node-child.ts";
import { STORAGE_ERROR_CODE, StorageError } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { MatrixCellOutcome } from "./cells.ts";

/**
 * Checks finished lock-scenario tests in a subprocess. Checking is slow, and would keep the main process from reading
 * the Redis command traces of running tests.
 */
export interface HistoryCheckerProcess {
  /**
   * Merges a finished test's per-process event logs, and checks them. Returns undefined if the request asks only for
   * the merge.
   * @throws StorageError when the merged history cannot be written
   */
  judge(order: HistoryCheckRequest): Promise<JudgedMatrixCell | undefined>;
  close(): void;
}

export interface HistoryCheckerRpc {
  judge(order: HistoryCheckRequest): Promise<JudgedMatrixCell | undefined>;
}

const STDERR_TAIL = 2_000;

export function createHistoryChecker(
  supervisor: Supervisor,
  start: typeof startJudge = startJudge,
): HistoryCheckerProcess {
  let running: { child: ChildProcess; channel: RpcChannel<HistoryCheckerRpc> } | undefined;

  /** Returns the channel to the judging process, starting or restarting the process if needed. */
  function channel(): RpcChannel<HistoryCheckerRpc> {
    if (running?.child.connected) return running.channel;
    const { child, port } = start(supervisor);
    let stderr = "";
    child.stderr?.setEncoding("utf8").on("data", (chunk: string) => {
      stderr = (stderr + chunk).slice(-STDERR_TAIL);
    });
    const onClose: RpcPort["onClose"] = (listener) =>
      port.onClose(({ message }) => listener(new Error([message, stderr.trim()].filter(Boolean).join(": "))));
    running = { child, channel: new RpcChannel({ ...port, onClose }, {}) };
    return running.channel;
  }

  return {
    async judge(order) {
      try {
        return await channel().call("judge", order);
      } catch (error) {
        throw (error as { code?: unknown }).code === STORAGE_ERROR_CODE ? new StorageError(messageOf(error)) : error;
      }
    },
    close() {
      running?.child.kill("SIGKILL");
      running = undefined;
    },
  };
}

function startJudge(supervisor: Supervisor): NodeChild {
  const name = "The process that judges cells";
  return startNodeChild("harness/lock/matrix/entry.js", { name, supervisor, outputs: ["pipe"] });
}

/**
 * A request to merge the per-process event logs of one lock-scenario test into a history, and to check that history.
 */
export interface HistoryCheckRequest {
  /** The folder of one lock-scenario test, with its plan and event logs. */
  folder: string;
  header: HistoryHeader;
  /**
   * The scenario to check the events against. Absent if an error ended the test, whose logs are then merged but not
   * checked.
   */
  judge?: {
    /** The path of the module that exports the failure scenarios as `scenarioRegistry`. */
    scenarios: string;
    scenario: string;
    durationMs: number;
  };
}

export interface JudgedMatrixCell {
  outcome: MatrixCellOutcome;
  /** Describes the delay, if the machine was too busy to run the test's jobs and faults on time. */
  late?: string | undefined;
  /**
   * True if the next test may reuse the Redis servers. False if a fault could not be undone, or a server does not
   * answer.
   */
  sound: boolean;
}
