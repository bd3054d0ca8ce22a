// The entry point of each program's process when a simulation runs in real time. It starts in advance, and waits for
// its parent to name the file to run.
import { writeSync } from "node:fs";
import Module, { syncBuiltinESMExports } from "node:module";
import type { Socket } from "node:net";
import os from "node:os";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { withRealFileSystem } from "../../../core/disk.ts";
import { messageOf, UnavailableError } from "../../../core/errors.ts";
import { Random } from "../../../core/random-stream.ts";
import { installWallClock } from "../../../faults/wall-clock.ts";
import { Loader } from "../../scene/loader.ts";
import type { Launch } from "../../scene/stage.ts";
import { confineProcess } from "../confine.ts";
import { realHost, warmUp } from "../host.ts";
import { redirectSockets } from "../redirect.ts";
import { filesOfStage } from "../shared-files.ts";
import { FILE_CALLS_FD, NOTICES_FD, type Notice, type Order } from "./messages.ts";

const tell = (notice: Notice) => void withRealFileSystem(() => writeSync(NOTICES_FD, `${JSON.stringify(notice)}\n`));
let name = "";
let usesNodeLoader = false;

const clock = installWallClock({ shiftsTimeOrigin: false });

async function launch({ file, args, env, cwd, seed, ...rest }: Launch): Promise<void> {
  name = rest.name;
  for (const [key, value] of Object.entries(env)) {
    if (value === undefined) delete process.env[key];
    else process.env[key] = value;
  }
  process.env.TZ = env.TZ ?? "UTC";
  process.argv = [process.execPath, file, ...args];
  if (cwd !== undefined) process.cwd = () => cwd;
  os.hostname = () => env.HOSTNAME ?? name;
  syncBuiltinESMExports();
  // Seed `Math.random`, so that the program's random delays match those of the virtual run.
  const numbers = new Random().seed(seed, 1);
  Math.random = () => numbers.fraction();
  process.on("uncaughtExceptionMonitor", (error) => {
    if (process.listenerCount("uncaughtException") > 0) return;
    if (error instanceof UnavailableError) tell({ type: "refused", message: error.message });
    else tell({ type: "crashed", name: error?.name, message: messageOf(error), stack: error?.stack });
  });
  (process.stdin as Socket).unref();
  const { preloads = [] } = rest;
  // Use Node's own loader if asked, to rule out a bug in the simulation's loader. TypeScript still needs the
  // simulation's loader.
  if (usesNodeLoader && [file, ...preloads].every((path) => !/\.[cm]?tsx?$/.test(path))) {
    for (const preload of preloads) await import(pathToFileURL(preload).href);
    Module.runMain(file);
  } else await new Loader(realHost).start(file, preloads);
}

createInterface({ input: process.stdin }).on("line", async (line) => {
  const order = JSON.parse(line) as Order;
  if (order.type === "clock") clock.change(order.change);
  else if (order.type === "launch") await launch(order.launch);
  else {
    usesNodeLoader = order.usesNodeLoader;
    const listens = (port: number, actual?: number) => tell({ type: "listens", port, actual });
    const giveUp = ({ message }: Error) => tell({ type: "refused", message });
    confineProcess({ isHarness: () => name === "", giveUp }, order.neededAddons, filesOfStage(FILE_CALLS_FD));
    redirectSockets({ gatewayPort: order.gatewayPort, name: () => name, isDirect: () => false, listens });
    await warmUp(order.files);
    tell({ type: "ready" });
  }
});
