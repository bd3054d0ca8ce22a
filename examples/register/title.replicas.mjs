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
    // Bug: the clock ignores the stamp that arrived, so this replica's next write can lose to it.
    if (wins(title, app.title)) app.title = title;
  },
  view: (app) => app.title.text,
});
