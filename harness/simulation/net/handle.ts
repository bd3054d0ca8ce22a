import { Opaque } from "../time/opaque.ts";

/** What the simulated handles of sockets and servers share: as in Node, an active one keeps its process alive, unless `unref` was called. */
export abstract class Handle extends Opaque {
  private isReferenced = true;
  private holdsOpen = false;

  /** True: it waits for something. */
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

  /** Call it whenever `isActive` may have changed. */
  protected noteActivity(): void {
    const holdsOpen = this.isReferenced && this.isActive();
    this.countOpen(Number(holdsOpen) - Number(this.holdsOpen));
    this.holdsOpen = holdsOpen;
  }
}
