import { add, createClock, empty, increment, merge, remove, set, view } from "./doc.mjs";

function load({ doc = empty, last }, { id, clock: wall }) {
  const clock = createClock(id, () => wall.now(), last);
  const save = () => ({ doc, last: clock.last() });
  function apply({ kind, key, value, element, amount }) {
    if (kind === "set") doc = set(doc, key, value, clock.now());
    if (kind === "increment") doc = increment(doc, id, amount);
    if (kind === "add") doc = add(doc, element, clock.now());
    if (kind === "remove") doc = remove(doc, element);
  }
  function receive(message) {
    clock.recv(message.last);
    doc = merge(doc, message.doc);
  }
  return { apply, receive, save, export: save, value: () => view(doc), stamp: clock.last };
}
const fields = [
  { name: "fields", type: "map", keys: ["title", "price"], conflict: "lww", deletable: false },
  { name: "stock", type: "counter" },
  { name: "tags", type: "set", conflict: "add-wins" },
];
const hlc = { maxDriftMs: 60_000, messageStamp: ({ last }) => last };
export const createAdapter = () => ({ name: "doc", fields, hlc, load, create: (context) => load({}, context) });
