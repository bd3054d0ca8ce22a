import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { toDelayMs } from "../../core/waiting.ts";
import type { RedisModel } from "../../simulation/redis/model.ts";

/** Starts a Redis stub for modules that connect and await a reply during import. Returns the stub's port. */
export async function startStubRedis(onConnection: () => void = () => {}): Promise<number> {
  let model: Promise<RedisModel> | undefined;
  const server = createServer({ noDelay: true }, async (socket) => {
    socket.on("error", () => {});
    model ??= createModel();
    serve(socket, await model);
  }).listen(0, "127.0.0.1");
  server.on("connection", onConnection);
  await once(server.unref(), "listening");
  return (server.address() as AddressInfo).port;
}

async function createModel(): Promise<RedisModel> {
  // Import the Redis model lazily, because most modules never connect while loading.
  const { RedisModel } = await import("../../simulation/redis/model.ts");
  return new RedisModel({
    nowMs: Date.now,
    schedule(atMs, run) {
      const timer = setTimeout(run, toDelayMs(atMs - Date.now()));
      return () => clearTimeout(timer);
    },
  });
}

function serve(socket: Socket, model: RedisModel): void {
  const connection = model.connect(
    (bytes) => void socket.write(bytes),
    () => void socket.end(),
    "probe",
  );
  // Drop HTTP POST requests instead of parsing them as Redis commands: a logger's connections are redirected to this
  // stub too.
  socket.on("data", (bytes: Buffer) =>
    String(bytes).startsWith("POST ") ? socket.destroy() : connection.receive(bytes),
  );
}
