import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";

/** Starts a server for a module that connects while it loads, and may wait for an answer. Returns its port. */
export async function startStubRedis(onConnection: () => void = () => {}): Promise<number> {
  const server = createServer((socket) => void serve(socket.on("error", () => {}))).listen(0, "127.0.0.1");
  server.on("connection", onConnection);
  await once(server.unref(), "listening");
  return (server.address() as AddressInfo).port;
}

async function serve(socket: Socket): Promise<void> {
  // Most modules never connect.
  const { RedisModel } = await import("../../simulation/redis/model.ts");
  const model = new RedisModel({
    nowMs: Date.now,
    schedule(atMs, run) {
      const timer = setTimeout(run, atMs - Date.now());
      return () => clearTimeout(timer);
    },
  });
  const connection = model.connect(
    (bytes) => void socket.write(bytes),
    () => void socket.end(),
    "probe",
  );
  socket.on("data", (bytes: Buffer) => connection.receive(bytes));
}
