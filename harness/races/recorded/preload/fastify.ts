// Forwards Fastify's `inject`, which uses no socket. New instances are detected through a diagnostics channel, which
// works inside Jest too.
import { subscribe } from "node:diagnostics_channel";
import { IncomingMessage, type ServerResponse } from "node:http";
import { forward, logForwarding } from "./forward.ts";
import type { ForwardSettings } from "./settings.ts";

type FastifyRequestHook = (
  request: { raw: IncomingMessage },
  reply: { raw: ServerResponse; hijack(): void },
  done: () => void,
) => void;

export function forwardFastifyInjections(settings: ForwardSettings): void {
  const onRequest: FastifyRequestHook = (request, reply, done) => {
    // Forward only the fake requests that Fastify's `inject` creates. Requests over a real socket are forwarded in
    // `servers.ts`.
    if (!(request.raw instanceof IncomingMessage)) {
      logForwarding(settings, "forwarded", "Fastify's inject");
      reply.hijack();
      forward(settings, request.raw, reply.raw);
    }
    done();
  };
  subscribe("fastify.initialization", (message) => {
    const { fastify } = message as { fastify: { addHook(name: "onRequest", hook: FastifyRequestHook): void } };
    fastify.addHook("onRequest", onRequest);
  });
}
