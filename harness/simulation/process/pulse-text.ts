// What a process that simulates tells its parent about a run that takes long.
let describe: (() => string | undefined) | undefined;

export function describePulsesWith(describeRun: typeof describe): void {
  describe = describeRun;
}

export const describePulse = (): string | undefined => describe?.();
