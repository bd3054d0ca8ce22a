let listener = (): void => {};

/** Tells the parent's watchdog that this process is not stuck, although it does not return to its event loop. */
export const reportProgress = (): void => listener();

export function onProgress(next: () => void): void {
  listener = next;
}
