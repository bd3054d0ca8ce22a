// The process that has the proxies and servers of one test process. It ends with that process, and cleans up.
import { parentProcessRpcPort, RpcChannel } from "../core/channel.ts";
import { Host, type HostEvents } from "./host.ts";

const host = new Host({
  warning: (topic, text) => channel.notify("warning", topic, text),
  owns: (owned) => channel.notify("owns", owned),
  idle: () => channel.notify("idle"),
});
const channel = new RpcChannel<HostEvents, Host>(parentProcessRpcPort(), host);

for (const event of ["disconnect", "SIGTERM", "SIGINT", "SIGHUP"]) process.on(event, () => process.exit(0));
process.on("exit", () => host.cleanUp());
// The test may have ended while this process was loading.
if (!process.connected) process.exit(0);
