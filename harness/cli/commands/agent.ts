import { availableParallelism } from "node:os";
import { commonOptions } from "../../api/config/common-options.ts";
import { findHere, openAgentsQueue } from "../../api/other-machines.ts";
import { buildName } from "../../api/version.ts";
import { defaultAgentName, runAgent } from "../../converge/agents/agent.ts";
import { agentQueue } from "../../converge/options.ts";
import { runConverge } from "../../converge/run-converge.ts";
import { duration, option, redisUrl, whole, word } from "../../core/config/option.ts";
import { endForeign, startSupervisor } from "../../core/supervisor/parent.ts";
import { startMarking } from "../../core/supervisor/process-identity.ts";
import { defineCommand } from "../command.ts";

const group = "Agent";

export const command = defineCommand({
  name: "agent",
  untilSignal: true,
  options: {
    redis: option({
      group,
      type: redisUrl,
      default: "redis://127.0.0.1:6379",
      summary: "The Redis of the queue, the same as in harness converge --agents",
    }),
    agentQueue,
    name: option({ group, type: word, whenAbsent: "host name and process", summary: "Name of the agent in results" }),
    threads: option({
      group,
      type: whole({ max: 256 }),
      whenAbsent: "one for each core",
      summary: "Threads that run schedules",
    }),
    lease: option({
      group,
      type: duration(),
      default: "30s",
      summary: "After this time without an answer, another agent gets the part. All agents need the same value",
    }),
    untilIdle: option({
      group,
      type: duration(),
      whenAbsent: "until a signal",
      summary: "End when there was nothing to do for this time",
    }),
    config: commonOptions.config,
    printConfig: commonOptions.printConfig,
    quiet: commonOptions.quiet,
  },
  examples: [
    { command: "agent --redis redis://127.0.0.1:6379", does: "runs until Ctrl-C" },
    { command: "agent --until-idle 5m --threads 2", does: "ends when there is nothing left to do" },
  ],
  async run({ options: { values } }, io) {
    const { bullmq, connection } = await openAgentsQueue(values.redis);
    // A user's adapter can start processes. They end with their shard, or with the agent if it is killed.
    const supervisor = await startSupervisor({ runId: `agent-${process.pid}-${Date.now().toString(36)}` });
    await runAgent({
      bullmq,
      connection,
      run(options) {
        const stopMarking = startMarking(supervisor.runId);
        return runConverge(options).finally(() => {
          stopMarking();
          endForeign(supervisor);
        });
      },
      signal: io.signal,
      queue: `${values.agentQueue}-${buildName()}`,
      name: values.name ?? defaultAgentName(),
      threads: values.threads ?? availableParallelism(),
      leaseMs: values.lease,
      untilIdleMs: values.untilIdle,
      find: (ref, sha256) => findHere(ref, sha256, io.cwd),
      tell: (line) => (values.quiet ? undefined : io.stderr(`${line}\n`)),
    }).finally(() => supervisor.close());
    return 0;
  },
});
