import { defineReplicas } from "holdfast";
import { addBookmark, listBookmarks } from "./bookmarks.js";
import { handle } from "./server.js";

export default defineReplicas(({ fixed }) => ({
  environment: "browser",
  server: () => ({ fetch: handle }),
  create: () => import(fixed ? "./fixed.js" : "./broken.js"),
  sync: (app) => app.sync(),
  actions: { add: (_, pick) => addBookmark(pick.fresh()) },
  view: () => listBookmarks(),
  losesNoUpdate: true,
}));
