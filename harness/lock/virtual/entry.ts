// The process in which simulations run. Clocks, random numbers and the network must be replaced before any library
// loads, so everything else is imported after that.
import { messageOf } from "../../core/errors.ts";
import { prepareThread } from "../../simulation/replace-globals.ts";
import { setPulse } from "../../simulation/virtual-time.ts";
import type { SimulationListener } from "./simulation-server.ts";

const PULSE_EVERY_MS = 500;

// The clock and the exit of this process, before they are replaced.
const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
await prepareThread();

const { Channel, parentProcessPort } = await import("../../core/channel.ts");
const { SimulationServer } = await import("./simulation-server.ts");
const server = new SimulationServer();
const channel = new Channel<SimulationListener, typeof server>(parentProcessPort(), server);
process.on("disconnect", () => trueExit());
process.on("uncaughtException", (error) => {
  // A simulation that runs has its own listener.
  if (process.listenerCount("uncaughtException") === 1) channel.notify("crashed", messageOf(error));
});

let nextPulseMs = 0;
setPulse((isRunning) => {
  if (isRunning && trueNowMs() < nextPulseMs) return;
  nextPulseMs = isRunning ? trueNowMs() + PULSE_EVERY_MS : 0;
  channel.notify("pulse", isRunning);
});
