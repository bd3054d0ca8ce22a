// Collabs 0.13.4: two documents load the same saved states, and one of them shows a deleted list item.
//   npm install @collabs/collabs@0.13.4
import collabs from "@collabs/collabs";

function open() {
  const doc = new collabs.CRuntime();
  const list = doc.registerCollab("list", (init) => new collabs.CValueList(init));
  const count = doc.registerCollab("count", (init) => new collabs.CCounter(init));
  return { doc, list, count };
}

const [author, deleter, bystander, reader] = [open(), open(), open(), open()];
bystander.doc.transact(() => bystander.count.add(1));
author.doc.transact(() => author.list.insert(0, "x"));
deleter.doc.load(author.doc.save());
author.doc.transact(() => author.count.add(1));
deleter.doc.transact(() => deleter.list.delete(0));

for (const state of [bystander, deleter, author].map(({ doc }) => doc.save())) {
  author.doc.load(state);
  reader.doc.load(state);
}
console.log({ author: author.list.slice(), reader: reader.list.slice() });

const all = [author, deleter, bystander, reader];
for (const state of all.map(({ doc }) => doc.save())) for (const { doc } of all) doc.load(state);
console.log("After one more exchange:", { author: author.list.slice(), reader: reader.list.slice() });
