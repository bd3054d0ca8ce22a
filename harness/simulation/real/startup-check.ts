import type { Scene } from "../scene/scene.ts";

/**
 * What the program must achieve on real processes to show that its fault-free failure in virtual time is the
 * simulator's fault.
 */
export type StartupCheck =
  /** No process may crash. In virtual time, one crashed at `crashMs`, after `commands` commands. */
  | { shows: "no crash"; crashMs: number; commands: number }
  /** The program must complete its initial, fault-free work. */
  | { shows: "work" };

/**
 * The outcome on real processes. `unclear` means that the program did not start in time, perhaps because the machine is
 * busy.
 */
export type StartupCheckResult = "works" | "fails" | "unclear";

const START_WITHIN_MS = 60_000;
/** How long to keep watching real processes after the time at which the program crashed in virtual time. */
const LATE_CRASH_MS = 2_000;
const WORK_WITHIN_MS = 10_000;

/**
 * Returns a function to poll for whether the user's program starts correctly as a real process. That function returns
 * undefined until the outcome is known.
 */
export function watchStartupCheck(scene: Scene, tryOut: StartupCheck): () => StartupCheckResult | undefined {
  const { stage, switchboard, exits, traffic } = scene;
  let startedMs: number | undefined;
  const hasStarted = () =>
    switchboard.actors.length > 0 &&
    switchboard.actors.every(
      ({ ports, hasReachedRedis, isExpected }) => ports.size > 0 || hasReachedRedis || !isExpected,
    );
  return () => {
    const nowMs = stage.nowMs();
    const programs = switchboard.actors.filter(({ isSpared }) => !isSpared).map(({ name }) => name);
    if (scene.hasNoResult || exits.some(({ process, code }) => code && programs.includes(process))) return "fails";
    if (tryOut.shows === "work" && (scene.windowMs > 0 || scene.isOver)) return scene.windowMs > 0 ? "works" : "fails";
    const hasCaughtUp = tryOut.shows === "work" || traffic.order.length >= tryOut.commands || scene.isOver;
    if (hasStarted() && hasCaughtUp) startedMs ??= nowMs;
    const crashMs = tryOut.shows === "no crash" ? tryOut.crashMs : 0;
    if (startedMs === undefined) return nowMs > START_WITHIN_MS + crashMs ? "unclear" : undefined;
    if (tryOut.shows === "work") return nowMs > startedMs + WORK_WITHIN_MS ? "fails" : undefined;
    return nowMs > startedMs + crashMs + LATE_CRASH_MS ? "works" : undefined;
  };
}
