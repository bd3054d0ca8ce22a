import type { ProgressDisplay, ProgressState } from "../terminal.ts";

const REDRAW_INTERVAL_MS = 1_000;

/**
 * Repeats the latest progress with its time advanced, until `end`. One step can take minutes, and a frozen line looks
 * like a hang.
 */
export function keepProgressTicking(progress: ProgressDisplay): ProgressDisplay {
  let redrawing: NodeJS.Timeout | undefined;
  return {
    note: (text) => progress.note(text),
    announce: (text) => progress.announce(text),
    update(state: ProgressState) {
      const shownMs = performance.now();
      const redraw = () => progress.update({ ...state, elapsedMs: state.elapsedMs + performance.now() - shownMs });
      clearInterval(redrawing);
      redrawing = setInterval(redraw, REDRAW_INTERVAL_MS).unref();
      progress.update(state);
    },
    end() {
      clearInterval(redrawing);
      progress.end();
    },
  };
}
