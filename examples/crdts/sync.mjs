const union = (a, b) => [...a, ...b.filter(({ id }) => !a.some((change) => change.id === id))];
const show = (log) => ({ stock: log.reduce((sum, { amount }) => sum + amount, 0) });

const server = (disk, acksEarly, memory = disk) => ({
  apply() {},
  async receive(changes) {
    [disk, memory] = [memory, union(memory, changes)];
  },
  export: () => (acksEarly ? memory : disk),
  value: () => show(memory),
  save: () => ({ log: disk }),
});

const client = ({ log, outbox = [] }) => ({
  apply({ number, amount }) {
    outbox = [...outbox, { id: number, amount }];
  },
  export: () => outbox,
  receive(acknowledged) {
    log = union(log, acknowledged);
    outbox = union(log, outbox).slice(log.length);
  },
  value: () => show([...log, ...outbox]),
  save: () => ({ log, outbox }),
});

export function createAdapter({ acksEarly }) {
  const load = (saved, { index }) => (index === 0 ? server(saved.log, acksEarly) : client(saved));
  return {
    name: "sync",
    server: true,
    survivesOldBackups: false,
    fields: [{ name: "stock", type: "counter" }],
    load,
    create: (context) => load({ log: [] }, context),
  };
}
