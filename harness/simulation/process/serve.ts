import { messageOf } from "../../core/errors.ts";
import type { EscapeOptions } from "../node/escapes.ts";
import { prepareThread } from "../node/replace-globals.ts";
import { setPulse } from "../time/virtual-time.ts";
import { simulateFiles } from "../virtual/files.ts";
import { oneAtATime } from "./one-at-a-time.ts";
import { onProgress } from "./progress.ts";
import { describePulse } from "./pulse-text.ts";

/** What the child process tells its parent, beside the results of calls. */
export interface ParentListener {
  /** True: events still happen. False: they have ended, and no code under test runs. */
  pulse(isRunning: boolean, text?: string): void;
  /** Nobody caught an error. The process cannot be used any more. */
  crashed(message: string): void;
}

interface ServeOptions {
  escapes?: EscapeOptions;
  /**
   * How the parent's watchdog counts.
   * - `call`: a whole call must end within its time.
   * - `event`: each event begins the time anew, so a run may be long.
   * - `simulation`: the same, and the work between simulations is not watched.
   */
  watches: "call" | "event" | "simulation";
}

const PULSE_EVERY_MS = 500;

/**
 * Makes this process the child of `startWatchedProcess`. It has one virtual time, so it takes one call at a time.
 * @param load imports the functions that the parent may call. Libraries must load after the globals are replaced
 */
export async function serve({ escapes, watches }: ServeOptions, load: () => Promise<object>) {
  // The functions of this process, before they are replaced.
  const trueNowMs = performance.now.bind(performance);
  const trueExit = process.exit.bind(process);
  const trueSend = process.send!.bind(process);
  await prepareThread(escapes);
  simulateFiles();

  const { RpcChannel, parentProcessRpcPort } = await import("../../core/channel.ts");
  const send = (message: unknown) => void trueSend(message, undefined, undefined, () => {});
  const channel = new RpcChannel<ParentListener>({ ...parentProcessRpcPort(), send }, oneAtATime(await load()));
  process.on("disconnect", () => trueExit());
  let nextPulseMs = 0;
  const pulse = (isRunning: boolean) => {
    if (isRunning ? trueNowMs() < nextPulseMs : watches === "event") return;
    nextPulseMs = isRunning ? trueNowMs() + PULSE_EVERY_MS : 0;
    channel.notify("pulse", isRunning, describePulse());
  };
  onProgress(() => pulse(true));
  if (watches !== "call") setPulse(pulse);
  return { crashed: (error: unknown) => channel.notify("crashed", messageOf(error)) };
}
