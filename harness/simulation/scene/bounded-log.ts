/** A log's approximate memory limit, and the estimated overhead per entry. */
const MAX_BYTES = 128 * 2 ** 20;
const ENTRY_BYTES = 100;

/** A list that the simulation can read, such as `sim.output`. It stops growing before it fills the heap. */
export class BoundedLog<Entry> {
  readonly entries: Entry[] = [];
  wasRead = false;
  private bytes = 0;
  private readonly lacksEntries: () => void;

  /** @param lacksEntries called if the test has read the log and entries have been dropped from it */
  constructor(lacksEntries: () => void) {
    this.lacksEntries = lacksEntries;
  }

  add(entry: Entry, bytes: number): void {
    this.bytes += ENTRY_BYTES + bytes;
    if (this.bytes <= MAX_BYTES) this.entries.push(entry);
    else if (this.wasRead) this.lacksEntries();
  }

  read(): readonly Entry[] {
    this.wasRead = true;
    if (this.bytes > MAX_BYTES) this.lacksEntries();
    return this.entries;
  }
}
