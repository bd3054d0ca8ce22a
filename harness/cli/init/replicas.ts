export const replicasExample = `import { defineReplicas } from "holdfast";

// \`harness converge --crdt ./my-replicas.ts\` tests these notes. Put your own client and server in their place.
// To see them fail, let \`sync\` clear the whole outbox after its push.

type Note = { key: string; text: string; changeId: string };

class Server {
  log: Note[] = [];
  push(notes: Note[]) {
    // A client sends a change again if the answer was lost.
    this.log.push(...notes.filter((note) => !this.log.some(({ changeId }) => changeId === note.changeId)));
  }
  pull(cursor: number) {
    return this.log.slice(cursor);
  }
}

export default defineReplicas({
  server: () => new Server(),
  // Each call of api is a request, which may be late or lost, as may its answer.
  create: ({ api }) => ({ api, log: [] as Note[], outbox: [] as Note[] }),
  async sync(client) {
    const pushed = client.outbox.length;
    await client.api.push(client.outbox);
    client.log.push(...(await client.api.pull(client.log.length)));
    client.outbox.splice(0, pushed);
  },
  actions: {
    write: (client, pick) => client.outbox.push({ key: pick(["a", "b"]), text: pick.fresh(), changeId: crypto.randomUUID() }),
  },
  view: (client) => Object.fromEntries([...client.log, ...client.outbox].map(({ key, text }) => [key, text])),
  // An action that leaves no trace beside a concurrent one fails the run. A newer text of the same note may replace an older one.
  losesNoUpdate: true,
});
`;
