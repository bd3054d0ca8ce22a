import { expect, test, vi } from "vitest";
import { BoundedLog } from "../../../harness/simulation/scene/bounded-log.ts";

test.each(["before", "after"])(
  "a size-limited log (BoundedLog) drops entries once it is full, and reports the loss if it is read %s it overflows",
  (when) => {
    const lacksEntries = vi.fn();
    const log = new BoundedLog(lacksEntries);
    if (when === "before") log.read();
    log.add("kept", 100e6);
    expect(lacksEntries).not.toHaveBeenCalled();
    log.add("dropped", 100e6);
    if (when === "after") log.read();
    expect([log.entries, lacksEntries.mock.calls.length]).toEqual([["kept"], 1]);
  },
);
