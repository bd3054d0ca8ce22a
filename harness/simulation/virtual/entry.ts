// The process in which simulations run in virtual time. Everything else is imported after the globals are replaced.
import { prepareThread } from "../replace-globals.ts";
import { setPulse } from "../virtual-time.ts";
import type { VirtualRunner } from "./runner.ts";

const PULSE_EVERY_MS = 500;

// The functions of this process, before they are replaced.
const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
const trueSend = process.send!.bind(process);
await prepareThread({
  allowed: /^(fetch|tls\.connect|https?\.(request|get)|http\.createServer)$/,
  advice: "Leave it out of the simulation, or test the program with `harness app`.",
});
await (await import("../scene/loader.ts")).prepareLoader();
(await import("./node-apis.ts")).simulateNodeApis();
(await import("./process-globals.ts")).separateProcesses();

const { Channel, parentProcessPort } = await import("../../core/channel.ts");
const runner = new (await import("./runner.ts")).VirtualRunner();
const port = {
  ...parentProcessPort(),
  send: (message: unknown) => void trueSend(message, undefined, undefined, () => {}),
};
const channel = new Channel<{ pulse(): void }, VirtualRunner>(port, runner);
process.on("disconnect", () => trueExit());
// What a run has left behind, such as a promise that is rejected after its end, means nothing.
process.on("uncaughtException", () => {}).on("unhandledRejection", () => {});

let nextPulseMs = 0;
setPulse(() => {
  if (trueNowMs() < nextPulseMs) return;
  nextPulseMs = trueNowMs() + PULSE_EVERY_MS;
  channel.notify("pulse");
});
