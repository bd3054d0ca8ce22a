import { io } from "socket.io-client";

io(`http://server-2:${process.env.PORT}`, { transports: ["websocket"] }).on("news", (news) => process.send(news));
