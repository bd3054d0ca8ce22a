// @module-tag gate

import { createServer } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { connectTo, sendRequest, serve, startBalancer } from "../../../harness/service/http.ts";

/**
 * Starts a load balancer with one worker per HTTP status. A worker with 0 never responds, and one with undefined does
 * not listen.
 */
async function balancerOver(...statuses: (number | undefined)[]) {
  const received: string[] = [];
  const answers = [];
  const bodies = [];
  const ports = [];
  for (const status of statuses) {
    const server = await serve(
      createServer(async (request, response) => {
        received.push(
          `${request.method} ${request.url} ${request.headers["idempotency-key"]} ${(await request.toArray()).join("")}`,
        );
        if (status) response.writeHead(status).end(`from ${status}`);
      }),
    );
    ports.push(Number(new URL(server.url).port));
    if (status === undefined) await server.close();
    else onTestFinished(server.close);
  }
  const balancer = await startBalancer({
    workers: ports.length,
    connect: (worker) => connectTo(ports[worker - 1]),
    onAnswer: ({ worker, status, body }) => answers.push([worker, status]) && bodies.push(body),
  });
  onTestFinished(balancer.close);
  return { balancer, received, answers, bodies };
}

test("the load balancer forwards requests and responses round-robin, and skips a worker that is not listening", async () => {
  const { balancer, received, answers, bodies } = await balancerOver(201, undefined, 404);
  const post = async (body: string) => (await fetch(`${balancer.url}/orders`, { method: "POST", body })).text();
  expect([await post("a"), await post("b")]).toEqual(["from 201", "from 404"]);
  expect(received).toEqual(["POST /orders undefined a", "POST /orders undefined b"]);
  expect(answers.join(" ")).toBe("1,201 3,404");
  expect(bodies).toEqual([undefined, "from 404"]);
});

test("Holdfast's HTTP client retries with the same idempotency key after a 503 or a timeout, but not after a 429", async () => {
  const { balancer, received, answers } = await balancerOver(503, 0, 429);
  const work = {
    from: "requests",
    method: "POST",
    path: "/orders/{id}",
    headers: {},
    data: '{"id":{id},"key":"{uuid}"}',
  };
  expect(
    await sendRequest(
      work,
      { id: "7", uuid: "u-7" },
      { balancer, timeoutMs: 2_000, signal: new AbortController().signal },
    ),
  ).toBe(429);
  expect(answers.join(" ")).toBe("1,503 2,0 3,429");
  expect(new Set(received)).toEqual(new Set(['POST /orders/7 u-7 {"id":7,"key":"u-7"}']));
});

test("the load balancer returns 502 if no worker is listening", async () => {
  const { balancer, answers } = await balancerOver(undefined);
  expect((await fetch(balancer.url)).status).toBe(502);
  expect(answers).toEqual([[0, 0]]);
});

test.each([
  ["application/json", "end", 200],
  ["application/json", "destroy", 0],
  ["application/json", "flushHeaders", 0],
  ["text/event-stream", "flushHeaders", 200],
])("the load balancer records a partial %s response followed by %s() as status %i", async (type, then, status) => {
  const server = await serve(
    createServer((_, response) => {
      response.writeHead(200, { "content-type": type }).write("{");
      setTimeout(() => response[then](), 20);
    }),
  );
  onTestFinished(server.close);
  const connect = () => connectTo(Number(new URL(server.url).port));
  const balancer = await startBalancer({ workers: 1, connect, onAnswer() {} });
  onTestFinished(balancer.close);
  expect(await balancer.send({ path: "/", timeout: status === 0 ? 200 : 60_000 }, undefined)).toBe(status);
});
