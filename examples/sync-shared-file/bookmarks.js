// The bookmarks of one browser: its copy of the shared file, and those that it has yet to upload.
export const FILE_URL = "https://files.example/bookmarks.json";

const read = (key) => JSON.parse(localStorage.getItem(key) ?? "[]");
const store = (key, bookmarks) => localStorage.setItem(key, JSON.stringify(bookmarks));

export const addBookmark = (name) => store("unsent", [...read("unsent"), name]);
export const withUnsent = (bookmarks) => [...new Set([...bookmarks, ...read("unsent")])].sort();
export const listBookmarks = () => withUnsent(read("file"));

export function markAsUploaded(bookmarks) {
  const unsent = read("unsent").filter((name) => !bookmarks.includes(name));
  store("file", bookmarks);
  store("unsent", unsent);
}
