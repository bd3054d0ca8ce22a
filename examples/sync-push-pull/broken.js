import { read, store } from "./notes.js";

export async function sync() {
  await fetch("/changes", { method: "POST", body: JSON.stringify(read("outbox")) });
  const response = await fetch(`/changes?since=${read("log").length}`);
  const pulled = await response.json();
  store("log", [...read("log"), ...pulled]);
  // Bug: this also removes a note that was written during the two requests.
  store("outbox", []);
}
