import { ErrorReply } from "../../../redis/resp.ts";
import { isRealCommand, NotSimulatedError, refuseLackingOption } from "../gaps.ts";
import { administrationCommands } from "./administration.ts";
import { bitCommands } from "./bits.ts";
import { connectionCommands } from "./connection.ts";
import { hashCommands } from "./hashes.ts";
import { keyCommands } from "./keys.ts";
import { listCommands } from "./lists.ts";
import { pubSubCommands } from "./pubsub.ts";
import { scriptCommands } from "./scripts.ts";
import type { ServerCommand } from "./server.ts";
import { setCommands } from "./sets.ts";
import { sortedSetCommands } from "./sorted-sets.ts";
import { streamGroupCommands } from "./stream-groups.ts";
import { streamCommands } from "./streams.ts";
import { stringCommands } from "./strings.ts";
import { transactionCommands } from "./transactions.ts";

export type CommandTable = Readonly<Record<string, ServerCommand>>;

/** All simulated Redis commands, grouped by their headings in the reference documentation. */
export const COMMAND_GROUPS: Readonly<Record<string, CommandTable>> = {
  Strings: stringCommands,
  Bits: bitCommands,
  Keys: keyCommands,
  Hashes: hashCommands,
  Lists: listCommands,
  Sets: setCommands,
  "Sorted sets": sortedSetCommands,
  Streams: { ...streamCommands, ...streamGroupCommands },
  "Pub/sub": pubSubCommands,
  Transactions: transactionCommands,
  "Scripts and functions": scriptCommands,
  Connections: connectionCommands,
  Server: administrationCommands,
};

export const COMMANDS = new Map(Object.values(COMMAND_GROUPS).flatMap((table) => Object.entries(table)));

/** The commands that have subcommands. */
const CONTAINERS = new Set(
  [...COMMANDS.keys()].filter((name) => name.includes(" ")).map((name) => name.split(" ")[0]!),
);

/** Returns a command's key in the command table: its lowercase name plus any subcommand, such as `xgroup create`. */
export function commandTableKey(args: readonly string[], overrides: CommandTable): string {
  const name = args[0]!.toLowerCase();
  return CONTAINERS.has(name) && args.length > 1 && !Object.hasOwn(overrides, name)
    ? `${name} ${args[1]!.toLowerCase()}`
    : name;
}

/**
 * Looks up a command, or returns Redis's error for an unknown name or a wrong number of arguments.
 * @throws NotSimulatedError if real Redis has the command but the simulation does not
 */
export function findCommand(
  name: string,
  args: readonly string[],
  overrides: CommandTable,
): ServerCommand | ErrorReply {
  const command = Object.hasOwn(overrides, name) ? overrides[name] : COMMANDS.get(name);
  if (command && (command.arity < 0 ? args.length >= -command.arity : args.length === command.arity)) return command;
  if (command || (CONTAINERS.has(name) && name !== "command"))
    return new ErrorReply(`ERR wrong number of arguments for '${name.replace(" ", "|")}' command`);
  if (isRealCommand(name)) throw new NotSimulatedError(name.toUpperCase());
  const container = args[0]!.toLowerCase();
  if (CONTAINERS.has(container)) {
    refuseLackingOption(container, [args[1]!]);
    return new ErrorReply(`ERR unknown subcommand '${args[1]}'. Try ${container.toUpperCase()} HELP.`);
  }
  const rest = args.slice(1).map((arg) => `'${arg.split("\0", 1)[0]}' `);
  return new ErrorReply(`ERR unknown command '${args[0]}', with args beginning with: ${rest.join("").slice(0, 256)}`);
}
