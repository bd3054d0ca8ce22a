import { Opaque } from "../time/opaque.ts";

/**
 * What the simulated handles of sockets and servers share: as in Node, an active one keeps its process alive, unless
 * `unref` was called.
 */
export abstract class Handle extends Opaque {
  private isReferenced = true;
  private holdsOpen = false;

  /** Whether the handle is waiting for I/O, such as a connection or data. */
  protected abstract isActive(): boolean;

  /** Changes the count of the handles that keep the process alive. */
  protected abstract countOpen(change: number): void;

  ref(): void {
    this.isReferenced = true;
    this.noteActivity();
  }

  unref(): void {
    this.isReferenced = false;
    this.noteActivity();
  }

  hasRef(): boolean {
    return this.isReferenced;
  }

  /** Updates the process's count of open handles. Call it whenever `isActive` may have changed. */
  protected noteActivity(): void {
    const holdsOpen = this.isReferenced && this.isActive();
    this.countOpen(Number(holdsOpen) - Number(this.holdsOpen));
    this.holdsOpen = holdsOpen;
  }
}
