import type { ClockChange } from "../../../faults/fault.ts";
import type { Launch } from "../../scene/stage.ts";

// The JSON lines that a real run's coordinator exchanges with each program's process. They avoid Node's IPC channel,
// which the program may use itself.

/** The settings that a child process receives at startup, before it is told which program to run. */
export interface Preparation {
  gatewayPort: number;
  /** The modules that the virtual run loaded, which the child preloads. */
  files: readonly string[];
  neededAddons: readonly string[];
  /**
   * Whether to load the program with Node's own module loader instead of the simulation's. This has no effect on
   * TypeScript programs.
   */
  usesNodeLoader: boolean;
}

/** A message from the parent to a program's process, sent on stdin. */
export type Order =
  ({ type: "prepare" } & Preparation) | { type: "launch"; launch: Launch } | { type: "clock"; change: ClockChange };

/** A message from a program's process to its parent, sent on the file descriptor `NOTICES_FD`. */
export type Notice =
  | { type: "ready" }
  | { type: "listens"; port: number; actual?: number | undefined }
  | { type: "refused"; message: string }
  | { type: "crashed"; name: string; message: string; stack: string | undefined };

export const NOTICES_FD = 3;

/** The file descriptor over which a program forwards its `node:fs` calls to the parent. See `shared-files.ts`. */
export const FILE_CALLS_FD = 4;
