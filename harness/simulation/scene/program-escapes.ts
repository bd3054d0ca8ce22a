import { UnavailableError } from "../../core/errors.ts";
import { confinement } from "../confinement.ts";
import { type EscapeOptions, refuseCall, replace } from "../escapes.ts";

/** What the programs of a simulation may call, in virtual time and with `replay --real`. */
export const PROGRAM_ESCAPES: EscapeOptions = {
  allowed: /^(fetch|tls\.connect|https?\.(request|get)|http\.createServer)$/,
  advice: "Leave it out of the simulation, or test the program with `harness app`, without --virtual.",
};

/** Addons that load only when they are needed, as Prisma's engine. The program would take the refusal for an outage of its database. */
const WITHOUT_FALLBACK = /query_engine[^/\\]*$/;

/** Refuses what a lock may use, but a program may not. */
export function closeProgramEscapes(): void {
  replace(globalThis, "BroadcastChannel", () => refuseCall("BroadcastChannel"));
  replace(process, "chdir", () => refuseCall("process.chdir"));
  // The caller may catch this, because many packages use native code only to be faster.
  replace(process, "dlopen", ([, file]) => {
    const error = new UnavailableError(
      `The native addon ${file} cannot be simulated, because it has its own clocks, threads and sockets.`,
    );
    if (WITHOUT_FALLBACK.test(String(file))) confinement.giveUp(error);
    throw error;
  });
}
