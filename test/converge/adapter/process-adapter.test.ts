import { ChildProcess } from "node:child_process";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { LinePipe, processAdapter, setChildPidCell } from "../../../harness/converge/adapter/process-adapter.ts";

const node = (script: string) => processAdapter({ command: [process.execPath, "-e", script] });

const answers = (results: string) =>
  `require("readline").createInterface({ input: process.stdin }).on("line", (line) => console.log(JSON.stringify(JSON.parse(line).map(([name]) => (${results})))))`;

describe("a CRDT adapter that runs in a child process", () => {
  test("reports a command that does not exist or exits immediately", () => {
    expect(() => processAdapter({ command: ["no-such-program-here"] })).toThrow(
      /\(no-such-program-here\) could not be started/,
    );
    expect(() => node("process.exit(3)")).toThrow(/ended$/);
  });

  test("rejects an invalid handshake or a reply that is not JSON", () => {
    expect(() => node(answers("({})"))).toThrow(/sent an invalid description: name/);
    expect(() => node('process.stdin.once("data", () => console.log("hello?"))')).toThrow(
      /answered hello\?, which is not an array of 1 results/,
    );
  });

  test("throws the error that the child process replies with", () => {
    const hello = '{ name: "x", fields: [{ name: "n", type: "counter" }], encodings: [{ name: "s", kind: "full" }] }';
    const adapter = node(answers(`name === "hello" ? ${hello} : { error: "ValueError: no luck" }`));
    expect(adapter.name).toBe("x");
    expect(() => adapter.create({ number: 1, clock: { now: () => 0 } } as never)).toThrow("ValueError: no luck");
  });
});

test("an adapter's child process id is cleared once the process exits", async () => {
  const cells = new Int32Array(new SharedArrayBuffer(8));
  setChildPidCell(cells, 1);
  const pipe = new LinePipe(["sh", "-c", "read line"], undefined);
  try {
    expect(cells[1]).toBeGreaterThan(1);
    expect(() => pipe.ask("end")).toThrow("ended");
  } finally {
    pipe.close();
  }
  expect(cells[1]).toBe(0);

  const next = new LinePipe(["true"], undefined);
  try {
    while (cells[1] !== 0) await new Promise((resolve) => setTimeout(resolve, 5));
  } finally {
    next.close();
  }
});

test("an adapter's child process is not signalled if it failed to start", () => {
  const kill = vi.spyOn(ChildProcess.prototype, "kill").mockReturnValue(true);
  onTestFinished(() => kill.mockRestore());
  expect(() => new LinePipe(["./no-such-program"], undefined).ask("[]")).toThrow("could not be started");
  expect(kill).not.toHaveBeenCalled();
});
