import { createAdapter } from "@socket.io/redis-streams-adapter";
import { Redis } from "ioredis";
import { Server } from "socket.io";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});
const io = new Server(Number(process.env.PORT), { adapter: createAdapter(redis), serveClient: false });
process.on("message", (news) => io.emit("news", news));
