// The notes of one browser: the server's log, followed by the changes in the outbox.
export const read = (key) => JSON.parse(localStorage.getItem(key) ?? "[]");
export const store = (key, changes) => localStorage.setItem(key, JSON.stringify(changes));

export function writeNote(title, text) {
  store("outbox", [...read("outbox"), { id: crypto.randomUUID(), title, text }]);
}

export function listNotes() {
  return Object.fromEntries([...read("log"), ...read("outbox")].map(({ title, text }) => [title, text]));
}
