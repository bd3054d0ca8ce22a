import { read, store } from "./notes.js";

export async function sync() {
  await fetch("/changes", { method: "POST", body: JSON.stringify(read("outbox")) });
  const response = await fetch(`/changes?since=${read("log").length}`);
  const pulled = await response.json();
  store("log", [...read("log"), ...pulled]);
  // A change leaves the outbox only when the server's log has it.
  const unconfirmed = read("outbox").filter((change) => !pulled.some(({ id }) => id === change.id));
  store("outbox", unconfirmed);
}
