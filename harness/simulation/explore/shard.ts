import { createHash } from "node:crypto";
import { formatShard, type Shard } from "../../results/shards.ts";
import type { ShardProgress } from "../../results/simulation-schema.ts";
import type { FaultSearchResult } from "../../search/explored.ts";
import { describeTooFewSchedules } from "../../search/first-pass.ts";
import { CONDITION_NEVER_TRUE_MESSAGE } from "../../search/tally.ts";
import type { Property } from "../../verdict/property.ts";
import type { VirtualRun } from "../virtual/runner.ts";

type Claims = Pick<FaultSearchResult, "properties" | "leftOut" | "schedules" | "covered">;

/**
 * Restricts a search result to what a single shard can prove. Whether each expected situation occurred, and whether
 * each command got every fault, is decided when the shards are merged.
 * @param plain the run without faults
 */
export function asShard(
  { properties, leftOut, schedules, covered }: Claims,
  shard: Shard,
  plain: VirtualRun,
  left: Pick<ShardProgress, "kindsLeft" | "commandsLeft"> = { kindsLeft: [], commandsLeft: [] },
): Claims & { share: ShardProgress } {
  const isUnreached = (one: Property) => one.state === "not tested" && one.message === CONDITION_NEVER_TRUE_MESSAGE;
  const unreached = properties.filter(isUnreached).map(({ name }) => name);
  const forOthers = [
    `all but shard ${formatShard(shard)} of the search (combine the shards with harness merge)`,
    ...unreached.map((name) => `"${name}", which this shard did not reach`),
  ];
  const commands = plain.commands.map(({ at, traits }) => [at, traits]);
  const split = [plain.shape, commands, plain.times, plain.options, covered?.faults, covered?.kinds];
  return {
    properties: properties.filter((one) => !isUnreached(one)),
    leftOut: [...leftOut, ...forOthers],
    schedules,
    covered: covered && { ...covered, commandsCovered: 0, kindsCovered: 0 },
    share: {
      fingerprint: createHash("sha256").update(JSON.stringify(split)).digest("hex"),
      ...left,
      unreached,
      leftOut: [
        ...leftOut.filter((text) => covered && text === describeTooFewSchedules(schedules, covered)),
        ...forOthers,
      ],
    },
  };
}
