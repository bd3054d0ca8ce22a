import { defineReplicas } from "holdfast";
import { listNotes, writeNote } from "./notes.js";
import { handle } from "./server.js";

export default defineReplicas(({ fixed }) => ({
  environment: "browser",
  server: () => ({ fetch: handle }),
  create: () => import(fixed ? "./fixed.js" : "./broken.js"),
  sync: (app) => app.sync(),
  actions: { write: (_, pick) => writeNote(pick(["a", "b"]), pick.fresh()) },
  view: () => listNotes(),
}));
