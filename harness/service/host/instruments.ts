// What every real run adds to the user's processes: routes to the stubs, and a hook in Node that reports the source
// line of each request.

import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { resolveDistFile } from "../../core/folders.ts";
import { isPackageInstalled } from "../../core/installed.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { currentSandbox } from "../../sandbox/current.ts";
import { runsOnlyNode } from "../../sandbox/programs.ts";
import { type AppPlan, listRoles } from "../plan.ts";
import { type Caller, StubRouter, type StubRouterOptions } from "../providers/stub-router.ts";
import { toScenarioError } from "../scenario/load.ts";
import type { Environment } from "../shell.ts";
import { SourceLineFinder } from "./places.ts";
import type { TcpListenerGroup } from "./ports.ts";
import { type PreloadSettings, SETTINGS_VARIABLE, TIMER_REPORTS } from "./preload/settings.ts";

interface InstrumentOptions
  extends Pick<StubRouterOptions, "stubs" | "traffic" | "ports" | "onUnstubbedHost" | "fail"> {
  plan: AppPlan;
  cwd: string;
  supervisor: Supervisor;
  /** Whether the workers may poll a queue in PostgreSQL, and Holdfast may wake them. */
  hasPostgres?: boolean;
}

/** The additions to one process's environment. */
export interface ProcessInstruments {
  /** The variables that lead to the stubs. The user's `--env` overrides them. */
  variables: Environment;
  /** Adds the hook to a finished environment. */
  addHook(env: Environment): Environment;
}

export class Instruments {
  readonly places = new SourceLineFinder();
  readonly outside: StubRouter;
  private readonly ports: TcpListenerGroup;
  private readonly hasPostgres: boolean;
  /** Undefined unless all processes are Node, and so report their timers. */
  private readonly timersFile: string | undefined;

  constructor({ plan, cwd, supervisor, hasPostgres = false, fail, ...routing }: InstrumentOptions) {
    const folder = makeSupervisedTempFolder(supervisor);
    chmodSync(folder, 0o755);
    const isNodeOnly = listRoles(plan).every(({ command }) => runsOnlyNode(command, cwd));
    this.ports = routing.ports;
    this.hasPostgres = hasPostgres;
    this.timersFile = isNodeOnly ? join(folder, "timers") : undefined;
    if (this.timersFile) writeFileSync(this.timersFile, "");
    this.outside = new StubRouter({
      ...routing,
      folder,
      isNodeOnly,
      allowed: [...(currentSandbox()?.allowed ?? (plan.allowedPorts ?? []).map((port) => `localhost:${port}`))],
      usesNodemailer: isPackageInstalled("nodemailer", cwd) && isNodeOnly,
      fail: (error) => fail(toScenarioError("A stub failed", error, cwd)),
    });
  }

  /** Whether the workers have run on a fast clock, and have never started anything that could be a periodic task. */
  lacksOwnTimers(): boolean {
    const reports = this.timersFile ? readFileSync(this.timersFile, "utf8") : "";
    return reports.includes(TIMER_REPORTS.watching) && !reports.includes(TIMER_REPORTS.found);
  }

  /** Opens the ports of one process. @param inherited the environment that the process would have without them */
  async open(sender: Caller, inherited: Environment): Promise<ProcessInstruments> {
    const { variables, ...routes } = await this.outside.open(sender, inherited);
    const placesPort = sender && (await this.ports.listen((socket) => this.places.add(sender.name, socket)));
    const settings: PreloadSettings = {
      ...routes,
      placesPort,
      mayPollQueue: this.hasPostgres,
      timersFile: sender && this.timersFile,
    };
    const hook = JSON.stringify(resolveDistFile("harness/service/host/preload/entry.js"));
    return {
      variables,
      addHook: (env) => ({
        ...env,
        ...this.outside.redirectSendmail(env),
        [SETTINGS_VARIABLE]: JSON.stringify(settings),
        NODE_OPTIONS: `${env.NODE_OPTIONS ?? ""} --require ${hook}`,
        // Make the process trust the stubs' TLS certificates. That CA file also contains PostgreSQL's certificate, so
        // it can replace the earlier setting.
        NODE_EXTRA_CA_CERTS: variables.NODE_EXTRA_CA_CERTS ?? env.NODE_EXTRA_CA_CERTS,
      }),
    };
  }
}
