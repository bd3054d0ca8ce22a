import { defineReplicas } from "holdfast";
import { accept } from "./server.js";

export default defineReplicas(({ fixed }) => ({
  environment: "browser",
  server: () => ({ websocket: accept }),
  create: () => import(fixed ? "./fixed.js" : "./broken.js"),
  actions: { add: (list, pick) => list.add(pick.fresh()) },
  view: (list) => [...list.items].sort(),
}));
