export const replicasExample = `import { defineReplicas } from "holdfast";

// \`harness converge --crdt ./my-replicas.ts\` tests these notes. Import your own client and server in their place.
// To see them fail, let \`sync\` clear the whole outbox.

type Note = { key: string; text: string; changeId: string };

// Each device, including the server, has its own copy of this file and of its imports.
const log: Note[] = [];
let outbox: Note[] = [];
const isNew = (note: Note) => !log.some(({ changeId }) => changeId === note.changeId);

async function handle(request: Request) {
  const { notes, cursor } = (await request.json()) as { notes: Note[]; cursor: number };
  // A client sends a change again if the response was lost.
  log.push(...notes.filter(isNew));
  return Response.json(log.slice(cursor));
}

async function sync() {
  // Every fetch goes to \`server\`. The request or its response may be late or lost.
  const response = await fetch("/sync", { method: "POST", body: JSON.stringify({ notes: outbox, cursor: log.length }) });
  log.push(...((await response.json()) as Note[]));
  outbox = outbox.filter(isNew);
}

export default defineReplicas({
  // A browser has localStorage and IndexedDB. Devices that keep their data there are restarted too.
  environment: "browser",
  server: () => ({ fetch: handle }),
  sync,
  actions: {
    write: (_, pick) => outbox.push({ key: pick(["a", "b"]), text: pick.fresh(), changeId: crypto.randomUUID() }),
  },
  view: () => Object.fromEntries([...log, ...outbox].map(({ key, text }) => [key, text])),
  // An action that leaves no trace beside a concurrent one fails the run.
  // A newer text of the same note may replace an older one.
  losesNoUpdate: true,
});
`;
