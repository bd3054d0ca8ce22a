import type { ChildProcess } from "node:child_process";
import { createInterface } from "node:readline";
import type { Duplex, Readable } from "node:stream";
import { UnavailableError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { ConnectionAcceptor } from "../../core/wire.ts";
import type { ClockChange } from "../../faults/fault.ts";
import { spawnUserProgram } from "../../sandbox/programs.ts";
import { confinement } from "../node/confinement.ts";
import type { Launch, ProcessEvents, StagedProcess } from "../scene/stage.ts";
import { FILE_CALLS_FD, NOTICES_FD, type Notice, type Order, type Preparation } from "./program/messages.ts";
import { serveFiles } from "./shared-files.ts";

/** A real child process that is started in advance, and waits to be told which program to run. */
export class RealProcess implements StagedProcess {
  /** Resolves when the child has preloaded its packages, or has exited. */
  readonly ready: Promise<void>;
  private readonly child: ChildProcess;
  private onNotice: (notice: Notice) => void = () => {};

  constructor(supervisor: Supervisor, preparation: Preparation) {
    const entry = resolveDistFile("harness/simulation/real/program/entry.js");
    this.child = spawnUserProgram(supervisor, process.execPath, ["--no-warnings", entry], {
      stdio: ["pipe", "pipe", "pipe", "pipe", "pipe"],
      ipc: true,
      serialization: "json",
    });
    // Pause the child's output until `launch` attaches its listeners. Otherwise execa would discard it.
    for (const output of [this.child.stdout, this.child.stderr]) output!.pause();
    serveFiles(this.child.stdio[FILE_CALLS_FD] as Duplex);
    this.ready = new Promise((resolve) => {
      this.child.on("exit", () => resolve()).on("error", () => resolve());
      createInterface({ input: this.child.stdio[NOTICES_FD] as Readable })
        .on("error", () => {})
        .on("line", (line) => {
          resolve();
          this.onNotice(JSON.parse(line) as Notice);
        });
    });
    this.order({ type: "prepare", ...preparation });
  }

  /**
   * Tells the waiting child to run its program, and forwards the child's events.
   * @param dial connects to a real local port on which the child listens
   */
  launch(launch: Launch, events: ProcessEvents, dial: (port: number) => ConnectionAcceptor): void {
    const { child } = this;
    let error: Error | undefined;
    this.onNotice = (notice) => {
      if (notice.type === "listens")
        events.listens(notice.port, notice.actual === undefined ? undefined : dial(notice.actual));
      if (notice.type === "refused") confinement.giveUp(new UnavailableError(notice.message));
      if (notice.type === "crashed") error = Object.assign(new Error(), notice);
    };
    child.stdout!.setEncoding("utf8").on("data", events.printed);
    // Ignore stderr after a crash, because Node prints the uncaught error that the timeline already contains.
    child.stderr!.setEncoding("utf8").on("data", (text: string) => setImmediate(() => error || events.printed(text)));
    for (const output of [child.stdout, child.stderr]) output!.resume();
    child.on("message", events.sent);
    child.on("close", (code, signal) =>
      events.ended(signal ? { signal } : { code: code ?? 1, error: error?.message }, error),
    );
    void this.ready.then(() => this.order({ type: "launch", launch }));
  }

  private order(order: Order): void {
    this.child.stdin!.write(`${JSON.stringify(order)}\n`);
  }

  signal(signal: NodeJS.Signals): void {
    if (this.child.pid !== undefined) this.child.kill(signal);
  }

  send(data: unknown): void {
    this.child.send(data as object, () => {});
  }

  changeClock(change: ClockChange): void {
    this.order({ type: "clock", change });
  }
}
