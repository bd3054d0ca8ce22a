import { messageOf } from "../../core/errors.ts";
import type { EscapeOptions } from "../node/escapes.ts";
import { prepareThread } from "../node/replace-globals.ts";
import { setPulse } from "../time/virtual-time.ts";
import { simulateFiles } from "../virtual/files.ts";
import { oneAtATime } from "./one-at-a-time.ts";
import { onProgress } from "./progress.ts";
import { describePulse } from "./pulse-text.ts";

/** The notifications that a simulation child process sends to its parent. */
export interface ParentListener {
  /**
   * A heartbeat for the parent's watchdog. `isRunning` is false once the simulation has ended and no code under test is
   * running.
   */
  pulse(isRunning: boolean, text?: string): void;
  /** Reports an uncaught error, after which the child process is unusable. */
  crashed(message: string): void;
}

interface ServeOptions {
  escapes?: EscapeOptions;
  /**
   * What the timeout of the parent's watchdog applies to.
   * - `call`: a whole RPC call.
   * - `event`: each simulation event, so a run may be long.
   * - `simulation`: each event, but not the work between simulations.
   */
  watches: "call" | "event" | "simulation";
}

const PULSE_EVERY_MS = 500;

/**
 * Sets up the child side of `startWatchedProcess`. A process has only one virtual clock, so RPC calls are served
 * sequentially.
 * @param load imports the functions that the parent may call. Libraries must load after the globals are replaced
 */
export async function serve({ escapes, watches }: ServeOptions, load: () => Promise<object>) {
  // Save the real functions before `prepareThread` replaces the globals.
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
