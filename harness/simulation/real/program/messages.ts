import type { ClockChange } from "../../../faults/fault.ts";
import type { Launch } from "../../scene/stage.ts";

// Lines of JSON between the stage and a real process. Node's IPC channel is left to the program.

/** What a process must know before it is told its file. */
export interface Preparation {
  gatewayPort: number;
  /** What the virtual run has loaded. */
  files: readonly string[];
  neededAddons: readonly string[];
  /** True: Node itself loads the program, unless that is TypeScript. */
  usesNodeLoader: boolean;
}

/** On stdin. */
export type Order =
  | ({ type: "prepare" } & Preparation)
  | { type: "launch"; launch: Launch }
  | { type: "clock"; change: ClockChange };

/** On the descriptor `NOTICES`. */
export type Notice =
  | { type: "ready" }
  | { type: "listens"; port: number; actual?: number | undefined }
  | { type: "refused"; message: string }
  | { type: "crashed"; name: string; message: string; stack: string | undefined };

export const NOTICES = 3;

/** The descriptor for the calls of `node:fs`. See `shared-files.ts`. */
export const FILES = 4;
