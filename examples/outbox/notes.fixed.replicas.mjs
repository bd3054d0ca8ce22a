import { defineReplicas } from "holdfast";

export default defineReplicas({
  server() {
    const notes = new Set();
    return {
      exchange(written) {
        for (const note of written) notes.add(note);
        return [...notes];
      },
    };
  },
  create: ({ api }) => ({ api, notes: [], outbox: [] }),
  async sync(client) {
    const notes = await client.api.exchange([...client.outbox]);
    client.notes = [...new Set([...client.notes, ...notes])];
    // Keep each note until the server has confirmed it.
    client.outbox = client.outbox.filter((note) => !notes.includes(note));
  },
  actions: {
    write(client, pick) {
      const note = pick.fresh();
      client.outbox.push(note);
      client.notes.push(note);
    },
  },
  view: ({ notes }) => notes.toSorted(),
});
