import type { ChildProcess } from "node:child_process";
import type { HistoryHeader } from "../../contracts/history.ts";
import { Channel, type Port } from "../../core/channel.ts";
import { messageOf } from "../../core/errors.ts";
import { type NodeChild, startNodeChild } from "../../core/node-child.ts";
import { STORAGE_ERROR_CODE, StorageError } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { CellOutcome } from "./cells.ts";

/**
 * Judges cells in a process of its own. To judge a cell takes a while, and the process that runs the cells must read the traces
 * of their servers all the time.
 */
export interface JudgeProcess {
  /**
   * Merges the journals of a cell, and judges it. Returns undefined if the order has no `judge`.
   * @throws StorageError when the history cannot be written
   */
  judge(order: JudgeRequest): Promise<JudgedCell | undefined>;
  close(): void;
}

export interface JudgeFunctions {
  judge(order: JudgeRequest): Promise<JudgedCell | undefined>;
}

const STDERR_TAIL = 2_000;

export function createJudge(supervisor: Supervisor, start: typeof startJudge = startJudge): JudgeProcess {
  let running: { child: ChildProcess; channel: Channel<JudgeFunctions> } | undefined;

  /** Returns the channel to the judging process, starting or restarting the process if needed. */
  function channel(): Channel<JudgeFunctions> {
    if (running?.child.connected) return running.channel;
    const { child, port } = start(supervisor);
    let stderr = "";
    child.stderr?.setEncoding("utf8").on("data", (chunk: string) => {
      stderr = (stderr + chunk).slice(-STDERR_TAIL);
    });
    const onClose: Port["onClose"] = (listener) =>
      port.onClose(({ message }) => listener(new Error([message, stderr.trim()].filter(Boolean).join(": "))));
    running = { child, channel: new Channel({ ...port, onClose }, {}) };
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

/** Asks for the journals of a cell to be merged into one history, and for the history to be judged. */
export interface JudgeRequest {
  /** The cell's own folder, with its plan and its journals. */
  folder: string;
  header: HistoryHeader;
  /** Absent: an error ended the cell, and its history is merged but not judged. */
  judge?: {
    /** Module that exports `scenarioRegistry`. */
    scenarios: string;
    scenario: string;
    durationMs: number;
  };
}

export interface JudgedCell {
  outcome: CellOutcome;
  /** Describes the delay, if the machine was too busy to run the cell on time. */
  late?: string | undefined;
  /** False: a fault was not healed, or something does not answer. The next cell cannot use the servers. */
  sound: boolean;
}
