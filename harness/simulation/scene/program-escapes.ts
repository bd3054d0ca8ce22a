import { resolve } from "node:path";
import { type EscapeOptions, refuseCall, replace } from "../node/escapes.ts";
import { confineAddons } from "./addons.ts";

/** What the programs of a simulation may call, in virtual time and with `replay --real`. */
export const PROGRAM_ESCAPES: EscapeOptions = {
  allowed: /^(fetch|tls\.connect|https?\.(request|get)|http\.createServer)$/,
  advice: "Remove this call from the simulation, or test the program with `harness app`, without --virtual.",
};

/** Refuses what a lock may use, but a program may not. */
export function closeProgramEscapes(): void {
  replace(globalThis, "BroadcastChannel", () => refuseCall("BroadcastChannel"));
  // A process keeps its working folder. Many programs only make sure that it is their own.
  replace(process, "chdir", ([folder]) =>
    resolve(String(folder)) === process.cwd() ? undefined : refuseCall("process.chdir"),
  );
  confineAddons();
}
