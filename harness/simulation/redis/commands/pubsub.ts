import { globMatcher } from "../../../redis/glob.ts";
import { Push } from "../../../redis/resp.ts";
import type { Client } from "../client.ts";
import type { Server, ServerCommand } from "./server.ts";

type Kind = "channels" | "patterns" | "shardChannels";

/**
 * Defines a SUBSCRIBE or UNSUBSCRIBE command. It sends one reply per channel, with the client's current number of
 * subscriptions.
 */
const changing = (kind: Kind, change: "add" | "delete"): ServerCommand => ({
  arity: change === "add" ? -2 : -1,
  run({ args: [name, ...named], client }) {
    const channels = named.length > 0 ? named : [...client[kind]];
    for (const channel of channels.length > 0 ? channels : [null]) {
      if (channel !== null) client[kind][change](channel);
      const count = kind === "shardChannels" ? client.shardChannels.size : client.channels.size + client.patterns.size;
      client.send(new Push([name!.toLowerCase(), channel, count]));
    }
    return undefined;
  },
});

const heard = ({ clients }: Server, kind: Kind) => [...new Set([...clients].flatMap((client) => [...client[kind]]))];
const hearing = (clients: Iterable<Client>, kind: Kind, channel: string) =>
  [...clients].filter((one) => one[kind].has(channel));

const listing = (kind: Kind): ServerCommand => ({
  arity: -2,
  run: ({ args, server }) => heard(server, kind).filter(globMatcher(args[2] ?? "*")),
});

const counting = (kind: Kind): ServerCommand => ({
  arity: -2,
  run: ({ args, server }) =>
    args.slice(2).flatMap((channel) => [channel, hearing(server.clients, kind, channel).length]),
});

export const pubSubCommands: Record<string, ServerCommand> = {
  subscribe: changing("channels", "add"),
  psubscribe: changing("patterns", "add"),
  ssubscribe: changing("shardChannels", "add"),
  unsubscribe: changing("channels", "delete"),
  punsubscribe: changing("patterns", "delete"),
  sunsubscribe: changing("shardChannels", "delete"),
  publish: { arity: 3, run: ({ key, args, server }) => publish(server.clients, key, args[2]!) },
  spublish: {
    arity: 3,
    run({ key, args, server }) {
      const receivers = hearing(server.clients, "shardChannels", key);
      for (const client of receivers) client.send(new Push(["smessage", key, args[2]!]));
      return receivers.length;
    },
  },
  "pubsub channels": listing("channels"),
  "pubsub shardchannels": listing("shardChannels"),
  "pubsub numsub": counting("channels"),
  "pubsub shardnumsub": counting("shardChannels"),
  "pubsub numpat": { arity: 2, run: ({ server }) => heard(server, "patterns").length },
};

/** Returns how many subscriptions got the message. */
export function publish(clients: Iterable<Client>, channel: string, message: string): number {
  let receivers = 0;
  for (const client of clients) {
    if (client.channels.has(channel)) {
      client.send(new Push(["message", channel, message]));
      receivers += 1;
    }
    for (const pattern of client.patterns) {
      if (!globMatcher(pattern)(channel)) continue;
      client.send(new Push(["pmessage", pattern, channel, message]));
      receivers += 1;
    }
  }
  return receivers;
}
