import { expect, onTestFinished, test, vi } from "vitest";
import { useDeviceClock } from "../../harness/converge/environment/sqlite-clock.ts";

const NOW = "2001-02-03T04:05:06.789Z";

/** Returns each query instead of running it. test/converge/devices-workflow.test.ts uses a real SQLite. */
class EchoDatabase {
  functions = {};
  function(name, _options, implementation) {
    this.functions[name] = implementation;
  }
  prepare(sql) {
    return { get: (...values) => ({ value: [/SELECT (\w+)/.exec(sql)[1], ...values] }) };
  }
}

test.each([
  [["current_timestamp"], ["datetime", NOW]],
  [
    ["datetime", "NOW", "-1 day"],
    ["datetime", NOW, "-1 day"],
  ],
  [
    ["strftime", "%s"],
    ["strftime", "%s", NOW],
  ],
  [
    ["unixepoch", "subsec"],
    ["unixepoch", NOW, "subsec"],
  ],
  [
    ["timediff", "2000-01-01", "now"],
    ["timediff", "2000-01-01", NOW],
  ],
  [
    ["date", null],
    ["date", null],
  ],
])("SQLite time functions get the simulated clock for 'now': %j becomes %j", ([name, ...args], expected) => {
  vi.setSystemTime(NOW);
  onTestFinished(() => void vi.useRealTimers());
  expect(useDeviceClock(new EchoDatabase(), EchoDatabase).functions[name](...args)).toEqual(expected);
});
