import { type AgentCampaignOptions, type AnsweredShard, runOnAgents } from "../agents/campaign.ts";
import type { RedisNodeAddress } from "../core/redis-url.ts";
import { makeRunSubfolder } from "../results/store.ts";
import type { CommandIo } from "./io.ts";
import type { Run } from "./run.ts";
import { holdfastBuildId } from "./version.ts";

/** The Redis queue that distributes shards to remote agents, and the number of shards. */
export interface RemoteAgentOptions {
  address: RedisNodeAddress;
  shards: number;
  queue: string;
}

/**
 * Distributes a started run's shards to remote agents. Each shard's result is stored on arrival, in case the run is
 * killed.
 */
export function distributeShardsToRemoteAgents<Answer>(
  run: Pick<Run<"converge" | "simulation">, "folder" | "showAndSave">,
  io: CommandIo,
  options: Omit<AgentCampaignOptions<Answer>, "campaign" | "signal" | "tell" | "onAnswer" | "onProgress">,
): Promise<AnsweredShard<Answer>[]> {
  const startedMs = performance.now();
  const answers = makeRunSubfolder(run.folder, "shards");
  return runOnAgents({
    ...options,
    signal: io.signal,
    queue: `${options.queue}-${holdfastBuildId()}`,
    campaign: run.folder.id,
    tell: (line) => io.stderr(`${line}\n`),
    onAnswer: ({ shard, answer }) =>
      answers.writeFile(`${shard.index + 1}-of-${shard.count}.json`, `${JSON.stringify(answer, null, 1)}\n`),
    onProgress({ done, of, agents, schedulesPerSecond, failed }) {
      run.showAndSave({
        phase: `${done} of ${of} shards, active agents: ${agents}`,
        elapsedMs: performance.now() - startedMs,
        rate: { perSecond: schedulesPerSecond, unit: "schedules" },
        violations: failed,
      });
    },
  });
}
