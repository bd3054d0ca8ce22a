import { PassThrough } from "node:stream";
import { MessageChannel } from "node:worker_threads";
import { afterEach, expect, test } from "vitest";
import { RpcChannel, type RpcPort, workerThreadRpcPort } from "../../harness/core/channel.ts";
import { HarnessError, UsageError } from "../../harness/core/errors.ts";

interface Calculator {
  divide(a: number, b: number): number;
  sumLater(...numbers: number[]): Promise<number>;
  refuse(): never;
  neverReturn(): Promise<void>;
  makeFunction(): unknown;
}

interface Listener {
  heard(text: string): string;
}

const calculator: Calculator = {
  divide(a, b) {
    if (b === 0) throw Object.assign(new RangeError("division by zero"), { code: "BY_ZERO" });
    return a / b;
  },
  sumLater: async (...numbers) => numbers.reduce((sum, number) => sum + number, 0),
  refuse() {
    throw new UsageError("write a number", { code: "NO_NUMBER" });
  },
  neverReturn: () => new Promise(() => {}),
  makeFunction: () => () => {},
};

let end: (() => void) | undefined;
afterEach(() => end?.());

function open(kind: "threads" | "lines") {
  const heard: string[] = [];
  const listener: Listener = { heard: (text) => `${heard.push(text)}` };
  const [near, far] = kind === "threads" ? twoThreadPorts() : twoLinePorts();
  const calls = new RpcChannel<Calculator, Listener>(near, listener);
  const back = new RpcChannel<Listener, Calculator>(far, calculator);
  return { calls, back, heard };
}

function twoThreadPorts(): [RpcPort, RpcPort] {
  const { port1, port2 } = new MessageChannel();
  end = () => port1.close();
  return [workerThreadRpcPort(port1), workerThreadRpcPort(port2)];
}

/** Creates two connected ports that exchange JSON lines, as over a socket. */
function twoLinePorts(): [RpcPort, RpcPort] {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const port = (output: PassThrough, input: PassThrough): RpcPort => ({
    send: (message) => output.write(`${JSON.stringify(message)}\n`),
    onMessage: (listener) =>
      input.on("data", (data: Buffer) => {
        for (const line of data.toString().trim().split("\n")) listener(JSON.parse(line));
      }),
    onClose: (listener) => input.on("close", () => listener(new Error("the stream ended"))),
  });
  end = () => {
    there.destroy();
    back.destroy();
  };
  return [port(there, back), port(back, there)];
}

test.each(["threads", "lines"] as const)("both ends of an RPC channel can call each other over %s", async (kind) => {
  const { calls, back, heard } = open(kind);
  expect(await Promise.all([calls.call("divide", 6, 3), calls.call("sumLater", 1, 2, 3)])).toEqual([2, 6]);
  back.notify("heard", "one");
  expect(await back.call("heard", "two")).toBe("2");
  expect(heard).toEqual(["one", "two"]);
});

test.each(["threads", "lines"] as const)(
  "an error thrown by a remote call keeps its name, message and code over %s",
  async (kind) => {
    const { calls } = open(kind);
    const byZero = await calls.call("divide", 1, 0).catch((error: unknown) => error);
    expect(byZero).toMatchObject({ name: "RangeError", message: "division by zero", code: "BY_ZERO" });
    expect((byZero as Error).stack).toContain("channel.test.ts");
    const refused = await calls.call("refuse").catch((error: unknown) => error);
    expect(refused).toBeInstanceOf(HarnessError);
    expect(refused).toMatchObject({ name: "UsageError", message: "write a number", code: "NO_NUMBER", exitCode: 64 });
  },
);

test("an RPC call rejects if its argument or result cannot be serialized", async () => {
  const { calls } = open("threads");
  await expect(calls.call("makeFunction")).rejects.toThrow("could not be cloned");
  await expect(calls.call("divide", (() => 1) as never, 1)).rejects.toThrow("could not be cloned");
  expect(await calls.call("divide", 1, 1)).toBe(1);
});

test.each(["threads", "lines"] as const)(
  "closing an RPC channel's port rejects pending and later calls over %s",
  async (kind) => {
    const { calls } = open(kind);
    const waiting = calls.call("neverReturn");
    end?.();
    await expect(waiting).rejects.toThrow(kind === "threads" ? "closed its message port" : "the stream ended");
    await expect(calls.call("divide", 1, 1)).rejects.toThrow();
  },
);

test("an RPC channel that is closed twice keeps the first reason", async () => {
  const { calls } = open("threads");
  const waiting = calls.call("neverReturn");
  calls.close(new Error("it took too long"));
  calls.close(new Error("another reason"));
  await expect(waiting).rejects.toThrow("it took too long");
  await expect(calls.call("divide", 1, 1)).rejects.toThrow("it took too long");
});
