import { ErrorReply, NULL_ARRAY, OK, type Reply } from "../../../redis/resp.ts";
import type { Client } from "../client.ts";
import { fail, Wait } from "./command.ts";
import type { Server, ServerCall, ServerCommand } from "./server.ts";

export const transactionCommands: Record<string, ServerCommand> = {
  multi: {
    arity: 1,
    run({ client }) {
      if (client.transaction) fail("MULTI calls can not be nested");
      client.transaction = [];
      client.isAborted = false;
      return OK;
    },
  },
  exec: { arity: 1, run: execute },
  discard: {
    arity: 1,
    run: ({ client }) => (client.transaction ? endTransaction(client) : fail("DISCARD without MULTI")),
  },
  watch: {
    arity: -2,
    run({ args, client, server }) {
      if (client.transaction) fail("WATCH inside MULTI is not allowed");
      for (const key of args.slice(1)) {
        const name = `${client.db}:${key}`;
        if (!client.watched.has(name)) client.watched.set(name, exists(server, name));
      }
      return OK;
    },
  },
  unwatch: { arity: 1, run: ({ client }) => endTransaction(client) },
};

/** Whether a watched key, given as `db:key`, currently exists. */
const exists = (server: Server, watched: string) =>
  server.databases[Number.parseInt(watched, 10)]!.has(watched.slice(watched.indexOf(":") + 1));

function execute({ client, server }: ServerCall): Reply {
  const { transaction, isAborted } = client;
  if (!transaction) fail("EXEC without MULTI");
  const isDirty = client.isDirty || [...client.watched].some(([name, wasThere]) => wasThere && !exists(server, name));
  endTransaction(client);
  if (isAborted) return new ErrorReply("EXECABORT Transaction discarded because of previous errors.");
  const refusal = transaction.map((args) => server.refusalOfQueued(args)).find((one) => one !== undefined);
  if (refusal !== undefined) return new ErrorReply(`EXECABORT Transaction discarded because of: ${refusal}`);
  if (isDirty) return NULL_ARRAY;
  return transaction.map((args) => {
    const reply = server.execute(client, args);
    if (!(reply instanceof Wait)) return reply ?? null;
    return reply.inTransaction === undefined ? reply.otherwise : reply.inTransaction;
  });
}

export function endTransaction(client: Client): Reply {
  client.transaction = undefined;
  client.isAborted = false;
  client.isDirty = false;
  client.watched.clear();
  return OK;
}
