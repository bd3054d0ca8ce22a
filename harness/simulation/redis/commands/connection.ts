import { ErrorReply, MapReply, OK, type Reply, Status, Verbatim } from "../../../redis/resp.ts";
import type { Client } from "../client.ts";
import { fail, failArity, failSyntax, parseAtLeast, parseChoice, parseInteger, parseOptions } from "./command.ts";
import { parseDatabase, type ServerCall, type ServerCommand, VERSION } from "./server.ts";
import { endTransaction } from "./transactions.ts";

/** A command that changes something and replies OK. */
export const okCommand = (arity: number, act: (call: ServerCall) => unknown): ServerCommand => ({
  arity,
  run(call) {
    act(call);
    return OK;
  },
});

export const connectionCommands: Record<string, ServerCommand> = {
  ping: { arity: -1, run: ping },
  echo: { arity: 2, run: ({ key }) => key },
  quit: {
    arity: -1,
    run({ client, server }) {
      client.send(OK);
      return void server.close(client);
    },
  },
  reset: { arity: 1, run: reset },
  select: okCommand(2, ({ key, client }) => (client.db = parseDatabase(key))),
  hello: { arity: -1, run: greet },
  auth: { arity: -2, run: authenticate },
  monitor: okCommand(1, ({ client }) => (client.isMonitor = true)),
  "client id": { arity: 2, run: ({ client }) => client.id },
  "client getname": { arity: 2, run: ({ client }) => client.givenName || null },
  "client setname": okCommand(3, ({ args, client }) => setName(client, args[2]!)),
  "client no-evict": okCommand(3, ({ args }) => parseChoice(args[2], "ON", "OFF")),
  "client info": { arity: 2, run: ({ client }) => new Verbatim(describe(client)) },
  "client list": { arity: -2, run: list },
  "client kill": { arity: -3, run: kill },
  "client unblock": { arity: -3, run: unblock },
  "client reply": okCommand(3, ({ args, client }) => {
    client.silentFor = { ON: 0, SKIP: 2, OFF: Number.POSITIVE_INFINITY }[parseChoice(args[2], "ON", "SKIP", "OFF")];
  }),
  "client pause": okCommand(-3, ({ args, server }) => {
    const ms = parseInteger(args[2], "timeout is not an integer or out of range");
    if (ms < 0) fail("timeout is negative");
    server.pause(ms, parseChoice(args[3] ?? "ALL", "ALL", "WRITE") === "WRITE");
  }),
  "client unpause": okCommand(2, ({ server }) => server.pause(0, false)),
};

function ping({ args, client }: ServerCall): Reply {
  if (args.length > 2) failArity(args);
  return client.isSubscribed && client.protocol === 2 ? ["pong", args[1] ?? ""] : (args[1] ?? new Status("PONG"));
}

function reset({ client }: ServerCall): Reply {
  endTransaction(client);
  for (const heard of [client.channels, client.patterns, client.shardChannels]) heard.clear();
  Object.assign(client, { user: undefined, db: 0, protocol: 2, givenName: "", isMonitor: false, silentFor: 0 });
  return new Status("RESET");
}

function setName(client: Client, name: string): void {
  if (/[^!-~]/.test(name)) fail("Client names cannot contain spaces, newlines or special characters.");
  client.givenName = name;
}

/** Encodes text as UTF-8 with one character per byte, which is how the simulated server stores strings. */
const asBytes = (text: string): string => Buffer.from(text).toString("latin1");

/**
 * Implements AUTH for a server with a single user. If no login is configured, that user is `default` and accepts any
 * password.
 */
function authenticate({
  args,
  client,
  server: { login, takesAnyLogin },
}: Pick<ServerCall, "args" | "client" | "server">): Reply {
  if (args.length > 3) failSyntax();
  if (args.length === 2 && !login && !takesAnyLogin)
    fail(
      "AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
    );
  const user = args.length === 2 ? "default" : args[1];
  const isRight = login
    ? user === asBytes(login.username) && args.at(-1) === asBytes(login.password)
    : takesAnyLogin || user === "default";
  if (!isRight) throw new ErrorReply("WRONGPASS invalid username-password pair or user is disabled.");
  client.user = user;
  return OK;
}

const HELLO_WITHOUT_LOGIN =
  "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

function greet({ args, client, server }: ServerCall): Reply {
  const proto = parseInteger(args[1] ?? String(client.protocol), "Protocol version is not an integer or out of range");
  if (proto !== 2 && proto !== 3) return new ErrorReply("NOPROTO unsupported protocol version");
  const { AUTH, SETNAME } = parseOptions(args, 2, { AUTH: 2, SETNAME: 1 }, (option) =>
    fail(`Syntax error in HELLO option '${option}'`),
  );
  if (AUTH) authenticate({ args: ["auth", ...AUTH], client, server });
  if (server.login && client.user === undefined) return new ErrorReply(HELLO_WITHOUT_LOGIN);
  if (SETNAME) setName(client, SETNAME[0]!);
  client.protocol = proto;
  const role = server.primary ? "replica" : "master";
  return MapReply.of({
    server: "redis",
    version: VERSION,
    proto,
    id: client.id,
    mode: "standalone",
    role,
    modules: [],
  });
}

function describe(client: Client): string {
  const { id, name, givenName, db, channels, patterns, shardChannels, transaction, lastCommand, protocol } = client;
  const flags = [client.isMonitor && "O", client.isSubscribed && "P", transaction && "x", client.wait && "b"];
  return (
    `id=${id} addr=${name} name=${givenName} flags=${flags.filter(Boolean).join("") || "N"} db=${db} sub=${channels.size} ` +
    `psub=${patterns.size} ssub=${shardChannels.size} multi=${transaction?.length ?? -1} cmd=${lastCommand.replace(" ", "|")} ` +
    `user=${client.user ?? "default"} resp=${protocol}\n`
  );
}

function ofType(clients: Iterable<Client>, type: string | undefined): Client[] {
  if (type === undefined) return [...clients];
  if (!/^(normal|pubsub|master|primary|slave|replica)$/i.test(type)) fail(`Unknown client type '${type}'`);
  return [...clients].filter((client) => (client.isSubscribed ? "pubsub" : "normal") === type.toLowerCase());
}

function list({ args, server }: ServerCall): Reply {
  const ids =
    args[2]?.toUpperCase() === "ID" ? args.slice(3).map((id) => parseInteger(id, "Invalid client ID")) : undefined;
  const clients = ofType(server.clients, ids ? undefined : parseOptions(args, 2, { TYPE: 1 }).TYPE?.[0]);
  return new Verbatim(
    clients
      .filter(({ id }) => ids?.includes(id) ?? true)
      .map(describe)
      .join(""),
  );
}

function kill({ args, client, server }: ServerCall): Reply | undefined {
  const isOldForm = args.length === 3;
  const words = isOldForm ? ["ADDR", args[2]!, "SKIPME", "NO"] : args.slice(2);
  const { ID, TYPE, ADDR, SKIPME } = parseOptions(words, 0, { ID: 1, TYPE: 1, ADDR: 1, SKIPME: 1 });
  const id = ID && parseAtLeast(1, ID[0], "client-id should be greater than 0");
  const skipped = parseChoice(SKIPME?.[0] ?? "YES", "YES", "NO") === "YES" ? client : undefined;
  const killed = ofType(server.clients, TYPE?.[0]).filter(
    (one) => one !== skipped && one.id === (id ?? one.id) && one.name === (ADDR?.[0] ?? one.name),
  );
  if (isOldForm && killed.length === 0) fail("No such client");
  const reply = isOldForm ? OK : killed.length;
  if (killed.includes(client)) client.send(reply);
  for (const one of killed) server.close(one);
  return killed.includes(client) ? undefined : reply;
}

function unblock({ args, server }: ServerCall): Reply {
  if (!/^(timeout|error)$/i.test(args[3] ?? "timeout")) fail("CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  const id = parseInteger(args[2]);
  const blocked = [...server.clients].find((one) => one.id === id);
  if (!blocked?.wait) return 0;
  const isError = args[3]?.toUpperCase() === "ERROR";
  server.unblock(
    blocked,
    isError ? new ErrorReply("UNBLOCKED client unblocked via CLIENT UNBLOCK") : blocked.wait.otherwise,
  );
  return 1;
}
