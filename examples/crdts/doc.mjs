export const empty = { fields: {}, counters: {}, adds: {}, removed: {} };
const compare = (a, b) => a.l - b.l || a.c - b.c || Number(a.node > b.node) - Number(a.node < b.node);
const join = (a, b, pick) => ({
  ...a,
  ...Object.fromEntries(Object.entries(b).map(([k, v]) => [k, k in a ? pick(a[k], v) : v])),
});
const tagsOf = (doc, element) => Object.keys(doc.adds).filter((tag) => doc.adds[tag] === element);

export const set = (doc, key, value, stamp) => ({ ...doc, fields: { ...doc.fields, [key]: { value, stamp } } });
export const add = (doc, element, { l, c, node }) => ({
  ...doc,
  adds: { ...doc.adds, [`${l}.${c}.${node}`]: element },
});
export const remove = (doc, element) =>
  merge(doc, { ...empty, removed: Object.fromEntries(tagsOf(doc, element).map((tag) => [tag, true])) });
export function increment(doc, node, amount) {
  const slot = `${amount < 0 ? "-" : "+"}${node}`;
  return { ...doc, counters: { ...doc.counters, [slot]: (doc.counters[slot] ?? 0) + Math.abs(amount) } };
}
export const merge = (a, b) => ({
  fields: join(a.fields, b.fields, (x, y) => (compare(x.stamp, y.stamp) >= 0 ? x : y)),
  counters: join(a.counters, b.counters, Math.max),
  adds: { ...a.adds, ...b.adds },
  removed: { ...a.removed, ...b.removed },
});
export const view = ({ fields, counters, adds, removed }) => ({
  fields: Object.fromEntries(Object.entries(fields).map(([key, { value }]) => [key, value])),
  stock: Object.entries(counters).reduce((sum, [slot, n]) => (slot[0] === "-" ? sum - n : sum + n), 0),
  tags: new Set(
    Object.keys(adds)
      .filter((tag) => !removed[tag])
      .map((tag) => adds[tag]),
  ),
});

export function createClock(node, wallMs, last = { l: 0, c: 0, node }) {
  const advance = (...seen) => {
    const l = Math.max(wallMs(), ...seen.map((stamp) => stamp.l));
    last = { l, c: Math.max(-1, ...seen.filter((stamp) => stamp.l === l).map(({ c }) => c)) + 1, node };
    return last;
  };
  const recv = (remote) => {
    if (remote.l - wallMs() > 60_000) throw new RangeError("clock drift");
    return advance(last, remote);
  };
  return { now: () => advance(last), recv, last: () => last };
}
