import type { ChildProcess } from "node:child_process";
import { EventEmitter } from "node:events";
import { describe, expect, test } from "vitest";
import { childProcessRpcPort } from "../../../harness/core/channel.ts";
import { STORAGE_ERROR_CODE, StorageError } from "../../../harness/core/storage-error.ts";
import type { Supervisor } from "../../../harness/core/supervisor/parent.ts";
import { createHistoryChecker, type HistoryCheckRequest } from "../../../harness/lock/matrix/judge-process.ts";

class FakeChild extends EventEmitter {
  connected = true;
  stderr = Object.assign(new EventEmitter(), { setEncoding: () => this.stderr });
  readonly calls: { id: number; name: string }[] = [];
  killed = false;
  send(call: { id: number; name: string }): void {
    this.calls.push(call);
  }
  answer(call: number, value?: object): void {
    this.emit("message", { type: "result", id: this.calls[call]!.id, value });
  }
  fail(call: number, error: object): void {
    this.emit("message", { type: "error", id: this.calls[call]!.id, error });
  }
  kill(): void {
    this.killed = true;
  }
  die(words: string): void {
    this.stderr.emit("data", words);
    this.connected = false;
    this.emit("exit", 1, null);
  }
}

function judgeUnderTest() {
  const children: FakeChild[] = [];
  const judge = createHistoryChecker({} as Supervisor, () => {
    children.push(new FakeChild());
    const child = children.at(-1) as unknown as ChildProcess;
    return { child, port: childProcessRpcPort(child, "The process that judges cells") };
  });
  return { judge, children };
}

const order: HistoryCheckRequest = {
  folder: "/cell",
  header: { schema: "harness.history/1", runId: "r", startedAt: "", startedAtMonotonicNs: "0" },
};

describe("the process that judges matrix cells", () => {
  test("the subprocess that checks finished matrix tests starts on the first request, and answers each request", async () => {
    const { judge, children } = judgeUnderTest();
    expect(children).toHaveLength(0);
    const [first, second] = [judge.judge(order), judge.judge(order)];
    const [child] = children;
    const outcome = { verdict: "held", reason: "It held.", checks: [], findings: [], durationMs: 1 };
    child!.answer(1, { outcome, sound: true });
    child!.answer(0);
    expect(await second).toEqual({ outcome, sound: true });
    expect(await first).toBeUndefined();
    expect(children).toHaveLength(1);
    judge.close();
    expect(child!.killed).toBe(true);
  });

  test("the subprocess that checks finished matrix tests distinguishes storage errors from other errors", async () => {
    const { judge, children } = judgeUnderTest();
    const [first, second] = [judge.judge(order), judge.judge(order)];
    children[0]!.fail(0, { message: "no plan" });
    children[0]!.fail(1, { message: "no space", code: STORAGE_ERROR_CODE, exitCode: 69 });
    await expect(first).rejects.toThrow("no plan");
    await expect(first).rejects.not.toBeInstanceOf(StorageError);
    await expect(second).rejects.toBeInstanceOf(StorageError);
  });

  test("the subprocess that checks finished matrix tests rejects pending requests with its stderr if it dies, and restarts for the next request", async () => {
    const { judge, children } = judgeUnderTest();
    const lost = judge.judge(order);
    children[0]!.die("out of memory\n");
    await expect(lost).rejects.toThrow("The process that judges cells ended (code 1): out of memory");
    const next = judge.judge(order);
    expect(children).toHaveLength(2);
    children[1]!.answer(0);
    await next;
  });
});
