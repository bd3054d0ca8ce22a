import { exists } from "@ioredis/commands";
import { HarnessError, UnavailableError } from "../../core/errors.ts";

/**
 * Thrown when a client uses a real Redis or Valkey feature that the simulated server lacks. This is a limitation of
 * Holdfast, not a bug in the client.
 */
export class NotSimulatedError extends UnavailableError {
  /** The unsupported command or option, such as `GEOADD` or `SET IFDEQ`. */
  readonly what: string;
  /** The Redis error reply to send when the run continues despite the unsupported feature. */
  readonly reply: string;

  constructor(
    what: string,
    reply = `ERR unknown command or option: the simulated Redis lacks ${what}. Use a real Redis`,
  ) {
    super(
      `The simulated Redis does not support ${what}, so code that uses it cannot run in virtual time. Use a real Redis.`,
      {
        code: "NOT_SIMULATED",
      },
    );
    this.what = what;
    this.reply = reply;
  }
}

/** Recognizes a `NotSimulatedError` by its code, so that it also works for errors received from another process. */
export const isNotSimulatedError = (error: unknown): error is HarnessError =>
  error instanceof HarnessError && error.code === "NOT_SIMULATED" && error.exitCode === 69;

const words = (text: string) => text.split(" ");

/** The Valkey 9.1 commands that are missing from ioredis's table of Redis commands. */
export const VALKEY_COMMANDS = words("clusterscan commandlog delifeq");
/** The modules that come with Redis 8. Their commands begin with these names and a dot. */
export const MODULES = words("bf cf cms ft json tdigest topk ts");

/** Whether a current Redis or Valkey has this command. */
export const isRealCommand = (name: string): boolean =>
  (exists(name) && !(name in Object.prototype)) ||
  VALKEY_COMMANDS.includes(name) ||
  MODULES.some((module) => name.startsWith(`${module}.`));

/**
 * For each simulated command, the subcommands and options of Redis 8.8 or Valkey 9.1 that are not simulated. CLIENT
 * SETINFO, CAPA and MAINT_NOTIFICATIONS are not listed, because clients send them on connect and tolerate an error
 * reply.
 */
export const LACKING_OPTIONS: Readonly<Record<string, readonly string[]>> = {
  bitop: words("ANDOR DIFF DIFF1 ONE"),
  client: words("CACHING GETREDIR HELP IMPORT-SOURCE NO-TOUCH TRACKING TRACKINGINFO"),
  "client kill": words("CAPA DB FLAGS IDLE IP LADDR LIB-NAME LIB-VER MAXAGE NAME USER"),
  "client list": words("ADDR CAPA DB FLAGS IDLE IP LADDR LIB-NAME LIB-VER MAXAGE NAME SKIPME USER"),
  command: words("DOCS GETKEYSANDFLAGS HELP INFO"),
  "command list": words("FILTERBY"),
  config: words("HELP REWRITE"),
  delex: words("IFDEQ IFDNE"),
  function: words("HELP"),
  pubsub: words("HELP"),
  script: words("DEBUG HELP SHOW"),
  set: words("IFDEQ IFDNE"),
  xadd: words("ACKED DELREF IDMP IDMPAUTO KEEPREF"),
  xgroup: words("HELP"),
  xinfo: words("HELP"),
  xreadgroup: words("CLAIM"),
  xtrim: words("ACKED DELREF KEEPREF"),
};

/**
 * Checks whether a command failed only because one of its options is not simulated.
 * @throws NotSimulatedError if so
 */
export function refuseLackingOption(name: string, args: readonly string[]): void {
  const lacking = LACKING_OPTIONS[name];
  // Valkey also has a negated form of each CLIENT filter, with the prefix `NOT-`.
  const option =
    lacking && args.map((arg) => arg.toUpperCase()).find((arg) => lacking.includes(arg) || isNegated(name, arg));
  if (option) throw new NotSimulatedError(`${name.toUpperCase()} ${option}`);
}

const isNegated = (name: string, option: string) => name.startsWith("client ") && option.startsWith("NOT-");
