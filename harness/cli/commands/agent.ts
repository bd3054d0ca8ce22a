import { availableParallelism } from "node:os";
import { defaultAgentName, runAgent } from "../../agents/agent.ts";
import { agentOptions } from "../../agents/options.ts";
import { commonOptions } from "../../commands/config/common-options.ts";
import { requireLoadableCrdt } from "../../commands/converge/require-loadable.ts";
import { findCrdtOnRemoteAgent, openRemoteAgentQueue } from "../../commands/other-machines.ts";
import { isSimulationShardTask, parseSimulationShardTask } from "../../commands/simulation/agent.ts";
import { holdfastBuildId } from "../../commands/version.ts";
import { readConvergeOrder } from "../../converge/agent-shards.ts";
import { type ConvergeOptions, runConverge } from "../../converge/run-converge.ts";
import { durationParser, integerParser, nameParser, option, redisUrlParser } from "../../core/config/option.ts";
import { killUserPrograms, startSupervisor } from "../../core/supervisor/parent.ts";
import { startTaggingChildProcesses } from "../../core/supervisor/process-identity.ts";
import { commandPid } from "../../sandbox/current.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { defineCommand } from "../command.ts";

const group = "Agent";

export const command = defineCommand({
  name: "agent",
  untilSignal: true,
  options: {
    redis: option({
      group,
      type: redisUrlParser,
      default: "redis://127.0.0.1:6379",
      summary: "The Redis server that has the work queue. Pass the same URL to --agents in harness converge or explore",
    }),
    agentQueue: agentOptions.agentQueue,
    name: option({
      group,
      type: nameParser,
      whenAbsent: "host name and process",
      summary: "Name of the agent in results",
    }),
    threads: option({
      alias: "cores",
      group,
      type: integerParser({ max: 256 }),
      whenAbsent: "one for each core",
      summary: "Number of threads that run schedules. Simulations use processes instead",
    }),
    lease: option({
      group,
      type: durationParser(),
      default: "30s",
      summary: "Reassign a shard if its agent is unresponsive for this long. All agents need the same value",
    }),
    untilIdle: option({
      group,
      type: durationParser(),
      whenAbsent: "until a signal",
      summary: "Exit after being idle for this long",
    }),
    ...sandboxOptions,
    config: commonOptions.config,
    printConfig: commonOptions.printConfig,
    quiet: commonOptions.quiet,
  },
  examples: [
    { command: "agent --redis redis://127.0.0.1:6379", does: "runs until Ctrl-C" },
    { command: "agent --until-idle 5m --threads 2", does: "exits when there is nothing left to do" },
  ],
  async run({ options: { values } }, io) {
    const { bullmq, connection } = await openRemoteAgentQueue(values.redis);
    // A user's adapter can start processes. They end with their shard, or with the agent if it is killed.
    const supervisor = await startSupervisor({ runId: `agent-${commandPid()}-${Date.now().toString(36)}` });
    const threads = values.threads ?? availableParallelism();
    const run = async (options: ConvergeOptions) => {
      const crdts = await Promise.all(options.crdts.map(requireLoadableCrdt));
      const stopMarking = startTaggingChildProcesses(supervisor.runId);
      return await runConverge({ ...options, crdts }).finally(() => {
        stopMarking();
        killUserPrograms(supervisor);
      });
    };
    await runAgent({
      bullmq,
      connection,
      read: (data) =>
        isSimulationShardTask(data)
          ? parseSimulationShardTask(data, { cores: threads, supervisor, io })
          : readConvergeOrder(data, {
              threads,
              run,
              find: (ref, sha256) => findCrdtOnRemoteAgent(ref, sha256, io.cwd),
            }),
      signal: io.signal,
      queue: `${values.agentQueue}-${holdfastBuildId()}`,
      name: values.name ?? defaultAgentName(),
      leaseMs: values.lease,
      untilIdleMs: values.untilIdle,
      tell: (line) => (values.quiet ? undefined : io.stderr(`${line}\n`)),
    }).finally(() => supervisor.close());
    return 0;
  },
});
