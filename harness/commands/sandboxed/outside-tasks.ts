// The work that a sandboxed run leaves to the process outside: downloads need the network, and reporters are the user's
// instructions.
import type { ChildProcess } from "node:child_process";
import type { RunBegin } from "../../contracts/reporter.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { Result } from "../../results/result-schema.ts";
import type { OutsideTask } from "../../sandbox/current.ts";
import type { CommandIo } from "../io.ts";
import type { NamedReporter, ReportOrder } from "../reporters.ts";

interface OutsideOptions {
  /** The sandbox's first process. */
  child: ChildProcess;
  supervisor: Supervisor;
  io: CommandIo;
  /** Receives the result, before its reports are printed. */
  beforeReport(result: Result): void;
}

export function listOutsideTasks({
  child,
  supervisor,
  io,
  beforeReport,
}: OutsideOptions): Record<OutsideTask, (...args: never[]) => Promise<unknown>> {
  const download = { supervisor, onProgress: (line: string) => io.progress.note(line) };
  const loaded = new Map<string, NamedReporter>();
  const reporting = ({ names, ...order }: ReportOrder) => ({
    ...order,
    io,
    reporters: names.map((name) => loaded.get(name)!),
  });
  return {
    findRedis: async () => await (await import("../../redis/find.ts")).findRedis(download),
    findPostgres: async () => await (await import("../../postgres/find.ts")).findPostgres(download),
    findFaketime: async () => await (await import("../../redis/faketime.ts")).findFaketime(download),
    installPackage: async (spec: string) =>
      await (await import("../../converge/adapter/load-adapter.ts")).installedPackage(spec),
    async loadReporters(names: string[], folder: string) {
      for (const one of await (await import("../reporters.ts")).loadReporters(names, folder)) loaded.set(one.name, one);
    },
    notifyRunBegin: async (begin: RunBegin, order: ReportOrder) =>
      (await import("../reporters.ts")).notifyRunBegin(begin, reporting(order)),
    async runReporters(result: Result, order: ReportOrder) {
      beforeReport(result);
      const { runReporters } = await import("../reporters.ts");
      // A reporter whose promise never settles is noticed only if nothing else keeps this process alive.
      const handles = [child, child.channel];
      for (const handle of handles) handle?.unref();
      return await runReporters(result, reporting(order)).finally(() => {
        for (const handle of handles) handle?.ref();
      });
    },
  };
}
