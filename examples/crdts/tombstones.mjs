// A set of tags that syncs by version vectors. It keeps the tombstone of a removed tag until every region has seen it.
import { defineReplicas } from "holdfast";

/** Whether a version vector includes a change, which is named by its region and that region's counter. */
const includes = (version, { by, counter }) => (version?.[by] ?? 0) >= counter;

function nextChange({ id, data }, tag) {
  data.version[id] = (data.version[id] ?? 0) + 1;
  return { tag, by: id, counter: data.version[id] };
}

function collectTombstones({ id, regions, data }) {
  // A region that is unreachable still counts, however long it stays away.
  const isSeenByAll = (change) => regions.every((region) => region === id || includes(data.seenBy[region], change));
  data.tombstones = data.tombstones.filter((change) => !isSeenByAll(change));
}

function answer(app, theirVersion, peer) {
  const { data, send } = app;
  data.seenBy[peer] = theirVersion;
  collectTombstones(app);
  const isNew = (change) => !includes(theirVersion, change);
  const [adds, tombstones] = [[...data.adds.values()].filter(isNew), data.tombstones.filter(isNew)];
  send({ version: data.version, adds, tombstones }, peer);
}

function merge({ data }, { version, adds, tombstones }) {
  // The version vector remembers a collected tombstone, so a late message cannot bring its tag back.
  const isNew = (change) => !includes(data.version, change);
  for (const change of adds.filter(isNew)) data.adds.set(change.tag, change);
  for (const change of tombstones.filter(isNew)) {
    data.adds.delete(change.tag);
    data.tombstones.push(change);
  }
  for (const [region, counter] of Object.entries(version))
    data.version[region] = Math.max(data.version[region] ?? 0, counter);
}

const start = (data, { id, regions, send }) => ({ id, regions, send, data });

export default defineReplicas({
  create: (context) => start({ version: {}, seenBy: {}, adds: new Map(), tombstones: [] }, context),
  save: ({ data }) => data,
  load: start,
  actions: {
    add(app, pick) {
      const tag = pick.fresh();
      app.data.adds.set(tag, nextChange(app, tag));
    },
    remove(app, pick) {
      const tag = pick(app.data.adds.keys());
      app.data.adds.delete(tag);
      app.data.tombstones.push(nextChange(app, tag));
    },
  },
  sync: ({ data, send }, peer) => send({ seen: data.version }, peer),
  receive: (app, message, from) => (message.seen ? answer(app, message.seen, from) : merge(app, message)),
  view: ({ data }) => [...data.adds.keys()].sort(),
});
