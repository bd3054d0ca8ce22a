// The entry point of the child process that executes a run inside a private network (a Linux network namespace).
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { exportRegisteredSecrets, importRegisteredSecrets, redactSecrets } from "../../core/secrets.ts";
import { markProcessAsInPrivateNetwork } from "../../sandbox/namespaces.ts";
import type { CommandIo } from "../io.ts";
import { loadReporters, type NamedReporter } from "../reporters.ts";
import { handOverPorts } from "./allowed-ports.ts";
import type { HostProcessApi, IsolatedProcessApi, IsolatedRunRequest } from "./messages.ts";
import { privateNetworkRunners } from "./recorders.ts";

markProcessAsInPrivateNetwork();
const stop = new AbortController();
const port = parentProcessRpcPort();
const channel = new RpcChannel<HostProcessApi, IsolatedProcessApi>(port, {
  record,
  abort: (reason) => stop.abort(new Error(reason)),
});
// Exit as soon as the parent process is gone. The run's supervisor process kills any children that remain.
port.onClose(() => process.exit());

// Send the output of users' modules to stderr with secrets redacted, as the main process does.
const write = process.stderr.write.bind(process.stderr);
for (const stream of [process.stdout, process.stderr])
  stream.on("error", () => {}).write = ((chunk: Uint8Array | string, ...rest: []) =>
    write(typeof chunk === "string" ? redactSecrets(chunk) : chunk, ...rest)) as typeof write;

async function record({
  name,
  request,
  io: facts,
  secrets,
  liveReporters,
  allowedPorts,
}: IsolatedRunRequest): Promise<void> {
  importRegisteredSecrets(secrets);
  await handOverPorts(allowedPorts);
  const passText = (to: "stdout" | "stderr" | "note" | "announce") => (text: string) =>
    channel.notify(to, redactSecrets(text));
  const io: CommandIo = {
    ...facts,
    signal: stop.signal,
    stdout: passText("stdout"),
    stderr: passText("stderr"),
    setRunFolder: (folder) => channel.notify("setRunFolder", folder),
    progress: {
      note: passText("note"),
      announce: passText("announce"),
      update: (state) => channel.notify("update", state),
      end: () => channel.notify("end"),
    },
  };
  const outside: NamedReporter = {
    name: "outside",
    reporter: { onBegin: (begin) => void channel.notify("begin", begin), onResult: () => ({}) },
  };
  const { result, error } = await privateNetworkRunners[name](
    { ...request, reporters: [outside, ...(await loadReporters(liveReporters, io.cwd))] } as never,
    io,
  );
  channel.notify("recorded", result, exportRegisteredSecrets());
  if (error !== undefined) throw error;
}
