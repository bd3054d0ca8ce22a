import { createAdapter as correct } from "./adapter.mjs";
import { createClock } from "./doc.mjs";

export const createAdapter = ({ bug }) => ({
  ...correct(),
  load({ doc, last }, context) {
    const clock = createClock(context.id, () => context.clock.now());
    if (bug === "recv") clock.recv(last);
    return correct().load({ doc, last: clock.last() }, context);
  },
});
