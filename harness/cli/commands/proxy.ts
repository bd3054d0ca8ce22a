import { resolve } from "node:path";
import { commonOptions } from "../../commands/config/common-options.ts";
import { flag, integerParser, option, seedParser, stringParser } from "../../core/config/option.ts";
import { startSupervisor } from "../../core/supervisor/parent.ts";
import { runProxyServer } from "../../faults/toxiproxy-api/run-proxy-server.ts";
import { defineCommand } from "../command.ts";

const group = "Proxy";

export const command = defineCommand({
  name: "proxy",
  note: "If started by npx or an npm script, the proxy exits when its parent does. Use setsid to keep it running.",
  untilSignal: true,
  options: {
    host: option({ group, type: stringParser("HOST"), default: "127.0.0.1", summary: "Address of the API" }),
    port: option({
      group,
      type: integerParser({ min: 0, max: 65_535 }),
      default: "8474",
      summary: "Port for the HTTP API. 0 picks a free port",
    }),
    proxies: option({
      group,
      type: stringParser("FILE"),
      summary: "File with the proxies to start, in the format of Toxiproxy's -config",
    }),
    seed: option({ group, type: seedParser, default: "1", summary: "Random seed for the faults" }),
    anyAddress: flag({ group, summary: "Allow proxies to listen on non-loopback addresses" }),
    quiet: commonOptions.quiet,
  },
  examples: [
    { command: "proxy", does: "listens on port 8474, the port of Toxiproxy" },
    { command: "proxy --host 127.0.0.1 --seed 7", does: "gives the same random delays each time" },
  ],
  async run({ options: { values } }, io) {
    await using supervisor = await startSupervisor({ runId: `proxy-${process.pid}` });
    const { host, port, seed: chosen, anyAddress } = values;
    const config = values.proxies === undefined ? undefined : resolve(io.cwd, values.proxies);
    const server = await runProxyServer({ supervisor, host, port, seed: chosen, anyAddress, config });
    io.stdout(`${server.url}\n`);
    for (const { name, listen, upstream } of server.proxies) io.stdout(`${name}  ${listen} -> ${upstream}\n`);
    if (!values.quiet) io.stderr("Listening. Press Ctrl-C to stop.\n");
    const died = await Promise.race([server.died, aborted(io.signal)]);
    await server.close();
    if (died) throw died;
    return 0;
  },
});

const aborted = (signal: AbortSignal): Promise<undefined> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve(undefined);
    signal.addEventListener("abort", () => resolve(undefined), { once: true });
  });
