import { hostname } from "node:os";
import { commonOptions } from "../../commands/config/common-options.ts";
import { resolveModuleOnRemoteHost } from "../../commands/other-machines.ts";
import { holdfastBuildId } from "../../commands/version.ts";
import { durationParser, hostPortParser, integerParser, nameParser, option } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import { makeSupervisedTempFolder, startSupervisor } from "../../core/supervisor/parent.ts";
import { joinTokenOption } from "../../lock/options.ts";
import { joinRunAsRemoteHost } from "../../lock/remote/join.ts";
import { commandPid } from "../../sandbox/current.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { defineCommand } from "../command.ts";

const group = "Worker";

export const command = defineCommand({
  name: "worker",
  options: {
    join: option({
      group,
      type: hostPortParser,
      examples: ["10.0.0.1:7070"],
      summary: "Address of the run: harness lock --remote-workers prints it",
    }),
    joinToken: joinTokenOption,
    slots: option({ group, type: integerParser({ max: 256 }), default: "1", summary: "How many workers to run here" }),
    name: option({ group, type: nameParser, whenAbsent: "host name", summary: "Name of this host in messages" }),
    wait: option({
      group,
      type: durationParser(),
      default: "30s",
      summary: "How long to wait for the run to begin",
    }),
    ...sandboxOptions,
    config: commonOptions.config,
    printConfig: commonOptions.printConfig,
    quiet: commonOptions.quiet,
  },
  examples: [
    {
      command: "worker --join 10.0.0.1:7070 --slots 2",
      does: "runs two workers; the token must be in HARNESS_JOIN_TOKEN",
    },
    { command: "worker --join 10.0.0.1:7070 --wait 5m", does: "waits up to five minutes for the run" },
  ],
  async run({ options: { values } }, io) {
    const { join, slots, name, wait, quiet } = values;
    if (join === undefined) throw new UsageError("harness worker needs the address of a run: --join HOST:PORT.");
    if (values.joinToken === undefined) {
      throw new UsageError(
        "The join token is missing. Set HARNESS_JOIN_TOKEN to the token that harness lock --remote-workers printed.",
      );
    }
    await using supervisor = await startSupervisor({ runId: `worker-${commandPid()}-${Date.now().toString(36)}` });
    await joinRunAsRemoteHost({
      ...join,
      slots,
      supervisor,
      signal: io.signal,
      token: values.joinToken,
      waitMs: wait,
      build: holdfastBuildId(),
      name: name ?? hostname(),
      folder: makeSupervisedTempFolder(supervisor),
      find: (kind, ref, sent) => resolveModuleOnRemoteHost(kind, ref, sent, io.cwd),
      tell: (line) => (quiet ? undefined : io.stderr(`${line}\n`)),
    });
    return 0;
  },
});
