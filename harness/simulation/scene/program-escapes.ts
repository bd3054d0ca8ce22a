import { resolve } from "node:path";
import { type EscapeOptions, refuseCall, replace } from "../node/escapes.ts";
import { confineAddons } from "./addons.ts";

/** The network APIs that a simulation's programs may still call, both in virtual time and with `replay --real`. */
export const PROGRAM_ESCAPES: EscapeOptions = {
  allowed: /^(fetch|tls\.connect|https?\.(request|get)|http\.createServer)$/,
  advice: "Remove this call from the simulation, or test the program with `harness app`, without --virtual.",
};

/**
 * Blocks further APIs when whole programs are simulated: BroadcastChannel, `process.chdir` and native addons. Lock
 * simulations allow these.
 */
export function closeProgramEscapes(): void {
  replace(globalThis, "BroadcastChannel", () => refuseCall("BroadcastChannel"));
  // Changing directory is not simulated. Allow a `chdir` to the current directory, which many programs do at startup.
  replace(process, "chdir", ([folder]) =>
    resolve(String(folder)) === process.cwd() ? undefined : refuseCall("process.chdir"),
  );
  confineAddons();
}
