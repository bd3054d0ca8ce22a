// Supplies the progress text that a simulation child process sends with its heartbeats during a long run.
let describe: (() => string | undefined) | undefined;

export function describePulsesWith(describeRun: typeof describe): void {
  describe = describeRun;
}

export const describePulse = (): string | undefined => describe?.();
