// Removes a run's keys from the user's servers. The supervisor starts this program if the run was killed.
import { readFileSync } from "node:fs";
import { Redis } from "ioredis";
import { deleteOwnKeys, type LeftoverKeys } from "../leftover-keys.ts";
import { clientOptions } from "../topologies/external.ts";

const { addresses, keyPrefix }: Pick<LeftoverKeys, "addresses" | "keyPrefix"> = JSON.parse(
  readFileSync(process.argv[2] ?? "", "utf8"),
);

await Promise.all(
  addresses.map(async (address) => {
    const client = new Redis({
      ...clientOptions(address),
      enableReadyCheck: false,
      retryStrategy: () => null,
    });
    client.on("error", () => {});
    try {
      await deleteOwnKeys(client, keyPrefix);
    } finally {
      client.disconnect();
    }
  }),
);
