import { defineReplicas } from "holdfast";

const wins = (a, b) => a.stamp > b.stamp || (a.stamp === b.stamp && a.by > b.by);

export default defineReplicas({
  create: ({ id }) => ({ id, clock: 0, title: { text: "", stamp: 0, by: "" } }),
  actions: {
    rename(app, pick) {
      app.title = { text: pick.fresh(), stamp: ++app.clock, by: app.id };
    },
  },
  state: (app) => app.title,
  merge(app, title) {
    app.clock = Math.max(app.clock, title.stamp);
    if (wins(title, app.title)) app.title = title;
  },
  view: (app) => app.title.text,
});
