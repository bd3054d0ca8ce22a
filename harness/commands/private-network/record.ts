import { RpcChannel } from "../../core/channel.ts";
import { messageOf } from "../../core/errors.ts";
import { startNodeChild } from "../../core/node-child.ts";
import { exportRegisteredSecrets, importRegisteredSecrets } from "../../core/secrets.ts";
import { appOptions } from "../../jobs/options.ts";
import { findPostgres } from "../../postgres/find.ts";
import { findFaketime } from "../../redis/faketime.ts";
import { type FindRedisOptions, findRedis } from "../../redis/find.ts";
import type { Result } from "../../results/result-schema.ts";
import { openRunFolder } from "../../results/store.ts";
import { findNamespaceLauncher } from "../../sandbox/namespaces.ts";
import type { CommandIo } from "../io.ts";
import { HTML_REPORTER_NAME, notifyRunBegin } from "../reporters.ts";
import type { RecordedRun, RunRequest } from "../run.ts";
import { forwardPorts, requireServers } from "./allowed-ports.ts";
import type { HostProcessApi, IsolatedProcessApi } from "./messages.ts";
import { type PrivateNetworkRunners, privateNetworkRunners } from "./recorders.ts";

/** A run's network mode and the servers that it needs. Missing binaries must be downloaded before the run enters a private network. */
export interface NetworkIsolationOptions {
  isPrivate: boolean;
  /**
   * True to start the run even if network namespaces are unavailable. It then blocks outside connections within each Node process,
   * or stops if it cannot.
   */
  hasSubstitute?: boolean | undefined;
  redis?: Pick<FindRedisOptions, "redisBin"> | undefined;
  hasPostgres: boolean;
  movesClock?: boolean;
  /** The ports of localhost that the run may reach. */
  allowedPorts?: readonly number[];
}

/**
 * Executes a run, inside a private network if `needs` requests one. Reporters stay in this process, with normal network access.
 * @throws UnavailableError if the system forbids private networks
 */
export function runWithOptionalNetworkIsolation<Name extends keyof PrivateNetworkRunners>(
  name: Name,
  request: Parameters<PrivateNetworkRunners[Name]>[0],
  io: CommandIo,
  needs: NetworkIsolationOptions,
): ReturnType<PrivateNetworkRunners[Name]> {
  const recording = needs.isPrivate
    ? recordPrivately(name, request, io, needs)
    : privateNetworkRunners[name](request as never, io);
  return recording as ReturnType<PrivateNetworkRunners[Name]>;
}

/**
 * Reads from a service's stored options whether it needs a private network, and which servers. A replay keeps the private network,
 * without which its setup could reach the user's servers.
 */
export const readNetworkIsolationOptions = (
  app: Readonly<Record<string, unknown>> = {},
  named?: string,
): NetworkIsolationOptions => ({
  isPrivate: (named ?? app.network) === "private",
  hasSubstitute: Boolean(app.warm) && named === undefined,
  redis: app.warm ? {} : undefined,
  hasPostgres: app.postgres !== undefined,
  allowedPorts: appOptions.allowPort.read([app.allowPort ?? []].flat().map(String)),
});

async function recordPrivately(
  name: keyof PrivateNetworkRunners,
  request: RunRequest,
  io: CommandIo,
  needs: NetworkIsolationOptions,
): Promise<RecordedRun<Result>> {
  const { progress, signal, cwd, argv, colour, width } = io;
  const { allowedPorts = [] } = needs;
  await requireServers(allowedPorts);
  const launcher = await findNamespaceLauncher().catch((error: unknown) =>
    needs.hasSubstitute ? undefined : Promise.reject(error),
  );
  if (!launcher) return await privateNetworkRunners[name](request as never, io);
  const note = (line: string) => progress.note(line);
  if (needs.redis) await findRedis({ redisBin: needs.redis.redisBin, onProgress: note });
  if (needs.hasPostgres) await findPostgres({ onProgress: note });
  // Ignore a missing libfaketime here. The run later reports the tests that had to be skipped.
  if (needs.movesClock) await findFaketime({ onProgress: note }).catch(() => {});

  const { child, port } = startNodeChild("harness/commands/private-network/entry.js", {
    name: "The run in the private network",
    launcher,
    // Detach the child, so that Ctrl-C reaches only this process, which forwards it as an abort request.
    detached: true,
    outputs: ["inherit"],
  });
  const stopForwarding = forwardPorts(child, allowedPorts);
  const ended = new Promise((resolve) => port.onClose(resolve));
  let folder = "";
  let result: Result | undefined;
  const channel = new RpcChannel<IsolatedProcessApi, HostProcessApi>(port, {
    note,
    announce: (text) => progress.announce(text),
    update: (state) => progress.update(state),
    end: () => progress.end(),
    stdout: (text) => io.stdout(text),
    stderr: (text) => io.stderr(text),
    setRunFolder(path) {
      folder = path;
      io.setRunFolder(path);
    },
    begin: (begin) => notifyRunBegin(begin, { ...request, folder, io }),
    recorded(made, secrets) {
      result = made;
      importRegisteredSecrets(secrets);
    },
  });
  const abort = () => channel.notify("abort", messageOf(signal.reason));
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort);
  const facts = { environment: { ...io.environment }, cwd, argv, colour, width };
  const liveReporters = request.reporters.map(({ name }) => name).filter((name) => name === HTML_REPORTER_NAME);
  const order = {
    name,
    liveReporters,
    allowedPorts,
    request: { ...request, reporters: [] },
    io: facts,
    secrets: exportRegisteredSecrets(),
  };
  const error = await channel.call("record", order).catch((thrown: unknown) => thrown);
  signal.removeEventListener("abort", abort);
  if (child.connected) child.disconnect();
  await ended;
  stopForwarding();
  if (!result) throw error;
  return { result, folder: openRunFolder(folder, result.id), error };
}
