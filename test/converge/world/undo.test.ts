import { expect, test } from "vitest";
import type { CrdtAdapter, Replica } from "../../../harness/contracts/crdt-adapter.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import type { RecordedStep } from "../../../harness/converge/world/recorded-steps.ts";
import { loadAdapter } from "../crdts/fixture.ts";

const set = (region: "fra" | "cai", value: number): RecordedStep => ({
  event: "operation",
  region,
  kind: "set",
  field: "notes",
  key: "a",
  value,
});
const insert = (region: "fra" | "cai", value: number): RecordedStep => ({
  event: "operation",
  region,
  kind: "insert",
  field: "items",
  value,
  index: 0,
});
const undo = (region: "fra" | "cai"): RecordedStep => ({ event: "operation", region, kind: "undo", field: "" });
const give = (region: "fra" | "cai", message: number): RecordedStep[] => [
  { event: "send", region, to: region === "fra" ? "cai" : "fra", encoding: "state", message },
  { event: "deliver", message },
];

test.each<[string, RecordedStep[]]>([
  [
    "two undos that do not know of each other",
    [set("fra", 0), ...give("fra", 0), set("cai", 1), ...give("cai", 1), undo("fra"), undo("cai"), ...give("fra", 2)],
  ],
  [
    "an undo that is undone by an old backup",
    [
      insert("fra", 0),
      { event: "backup", region: "fra" },
      undo("fra"),
      { event: "restore", region: "fra" },
      undo("fra"),
    ],
  ],
  [
    "an undone insert of an item that another region has moved",
    [
      insert("fra", 0),
      ...give("fra", 0),
      undo("fra"),
      { event: "operation", region: "cai", kind: "move", field: "items", value: 0, index: 0 },
      ...give("fra", 1),
      undo("cai"),
    ],
  ],
  [
    "an undo of a write that changed nothing, because the value was the same",
    [set("cai", 7), ...give("cai", 0), set("fra", 7), set("cai", 3), ...give("cai", 1), undo("fra")],
  ],
])("the CRDT undo check passes a correct undo: %s", async (_, steps) => {
  const cells: [string, string, string][] = [
    ["items", "", ""],
    ["notes", "a", ""],
  ];
  const counterexample = replayRecording(await loadAdapter("outline"), {
    regions: 2,
    deep: false,
    all: false,
    cells,
    encodings: ["state"],
    finish: 0,
    random: 0,
    steps,
  });
  expect(counterexample).toMatchObject({ oracle: "", eventsAfter: steps.length });
});

interface Cell {
  value: unknown;
  at: number;
  by: string;
}

interface Note {
  cell: Cell | undefined;
  steps: readonly { wrote: Cell; before: Cell | undefined }[];
}

/**
 * A register with a buggy undo, which restores the previous value whenever the current value equals this replica's last
 * write.
 */
function beforeImage(id: string, start: Note): Replica<Note, Note> {
  let note = start;
  const write = (value: unknown): Cell => ({ value, at: 1 + (note.cell?.at ?? 0), by: id });
  return {
    apply({ kind, value }) {
      const { cell, steps } = note;
      if (kind !== "undo") {
        const wrote = write(value);
        note = { cell: wrote, steps: [...steps, { wrote, before: cell }] };
        return undefined;
      }
      const last = steps.at(-1);
      if (last === undefined) return "NOTHING_TO_UNDO";
      const isShown = last.wrote.value === cell?.value;
      note = { cell: isShown ? write(last.before?.value) : cell, steps: steps.slice(0, -1) };
      return undefined;
    },
    export: () => note,
    receive({ cell }) {
      const own = note.cell;
      const isNewer = cell && (!own || cell.at > own.at || (cell.at === own.at && cell.by > own.by));
      if (isNewer) note = { ...note, cell };
      return undefined;
    },
    value: () => ({ notes: note.cell?.value === undefined ? {} : { a: note.cell.value } }),
    save: () => note,
  };
}

const beforeImages: CrdtAdapter<Note, Note> = {
  name: "before-image",
  style: "immutable",
  fields: [{ name: "notes", type: "map", keys: ["a"], conflict: "any", undo: true }],
  encodings: [{ name: "state", kind: "full" }],
  create: ({ id }) => beforeImage(id, { cell: undefined, steps: [] }),
  load: (note, { id }) => beforeImage(id, note),
};

test.each<[string, RecordedStep[]]>([
  ["that has the same value", [set("fra", 7), ...give("fra", 0), set("cai", 7), ...give("cai", 1), undo("fra")]],
  [
    "that replaced what the undo brings back",
    [set("cai", 5), ...give("cai", 0), set("fra", 1), set("cai", 7), ...give("cai", 1), undo("fra")],
  ],
])("the CRDT undo check fails an undo that removes another replica's write %s", (_, steps) => {
  const counterexample = replayRecording(beforeImages as CrdtAdapter, {
    regions: 2,
    deep: false,
    all: false,
    cells: [["notes", "a", ""]],
    encodings: ["state"],
    finish: 0,
    random: 0,
    steps,
  });
  expect(counterexample).toMatchObject({ oracle: "UNDO", failedAt: steps.length - 1 });
});

interface Entry {
  id: string;
  by: string;
  kind: string;
  /** The position in the text at which the edit was made. */
  index: number;
  /** For `insert`: the letter. `place` is a sort key between those of its neighbours. */
  letter: string;
  place: number;
  /** For `erase`: the inserts of the erased letter. For `undo`: the entry that is undone. */
  of: string;
}

interface Letters {
  log: readonly Entry[];
  /** The undo stack, newest last. */
  undoable: readonly Entry[];
}

/** The undo bug to plant in the text CRDT. */
type Mistake = "forgets" | "erases by index" | "inserts by index" | "";

function lettersOf(log: readonly Entry[]): Entry[] {
  const undone = new Set(log.filter(({ kind }) => kind === "undo").map(({ of }) => of));
  const inForce = log.filter(({ id }) => !undone.has(id));
  const erased = new Set(inForce.filter(({ kind }) => kind === "erase").map(({ of }) => of));
  const letters = inForce.filter(({ id, kind }) => kind === "insert" && !erased.has(id));
  return letters.sort((a, b) => a.place - b.place || (a.id < b.id ? -1 : 1));
}

function text(by: string, saved: Letters, mistake: Mistake): Replica<readonly Entry[], Letters> {
  let { log, undoable } = saved;
  return {
    apply({ kind, index, value, number }) {
      const letters = lettersOf(log);
      const placeAt = (at: number) => ((letters[at - 1]?.place ?? 0) + (letters[at]?.place ?? 1)) / 2;
      const entry = { id: `${by}/${number}`, by, kind, index, letter: String(value), place: placeAt(index), of: "" };
      if (kind !== "undo") {
        const made = kind === "erase" ? { ...entry, letter: letters[index]!.letter, of: letters[index]!.id } : entry;
        log = [...log, made];
        undoable = [...undoable, made];
        return undefined;
      }
      const last = undoable.at(-1);
      if (last === undefined) return "NOTHING_TO_UNDO";
      undoable = undoable.slice(0, -1);
      if (last.kind === "insert" && mistake === "erases by index")
        log = [...log, { ...entry, kind: "erase", of: letters[last.index]?.id ?? "" }];
      else if (last.kind === "erase" && mistake === "inserts by index")
        log = [...log, { ...last, id: entry.id, kind: "insert", place: placeAt(Math.min(last.index, letters.length)) }];
      else log = [...log, { ...entry, of: last.id }];
      return undefined;
    },
    export: () => log,
    receive(theirs) {
      const fresh = theirs.filter(({ id }) => !log.some((entry) => entry.id === id));
      if (fresh.length === 0) return undefined;
      log = [...log, ...fresh];
      if (mistake === "forgets") undoable = [];
      return undefined;
    },
    value: () => ({
      text: lettersOf(log)
        .map(({ letter }) => letter)
        .join(""),
    }),
    save: () => ({ log, undoable }),
  };
}

const textWith = (mistake: Mistake): CrdtAdapter<readonly Entry[], Letters> => ({
  name: "text",
  style: "immutable",
  fields: [{ name: "text", type: "list", undo: true, mayInterleave: "always" }],
  encodings: [{ name: "state", kind: "full" }],
  create: ({ id }) => text(id, { log: [], undoable: [] }, mistake),
  load: (letters, { id }) => text(id, letters, mistake),
});

const type = (region: "fra" | "cai", value: string, index = 0): RecordedStep => ({
  event: "operation",
  region,
  kind: "insert",
  field: "text",
  value,
  index,
});
const erase = (region: "fra" | "cai", index: number): RecordedStep => ({
  event: "operation",
  region,
  kind: "erase",
  field: "text",
  index,
});
/** Start with an undo that has nothing to revert, because some libraries record changes only after the first one. */
const undoBesideOthers = [undo("fra"), type("cai", "a"), type("fra", "b"), ...give("cai", 0), undo("fra")];

test.each<[Mistake, RecordedStep[], string, string]>([
  ["forgets", undoBesideOthers, 'an undo takes back: "b" came into text', "nothing changed"],
  ["erases by index", undoBesideOthers, 'an undo takes back: "b" came into text', '"a" went out of text'],
  [
    "inserts by index",
    [
      type("fra", "a"),
      type("fra", "b", 1),
      type("fra", "c", 2),
      ...give("fra", 0),
      erase("fra", 1),
      type("cai", "x"),
      type("cai", "y"),
      ...give("cai", 1),
      undo("fra"),
    ],
    'an undo puts "b" back between "a" and "c"',
    '"ybxac"',
  ],
])(
  "with concurrent remote edits, the undo check fails a text CRDT whose undo %s",
  (mistake, steps, expected, actual) => {
    const recording = {
      regions: 2,
      deep: false,
      all: false,
      cells: [["text", "", ""]] as [string, string, string][],
      encodings: ["state"],
      finish: 0,
      random: 0,
      steps,
    };
    const counterexample = replayRecording(textWith(mistake) as CrdtAdapter, recording);
    expect(counterexample).toMatchObject({ oracle: "UNDO", failedAt: steps.length - 1, expected, actual });
    expect(replayRecording(textWith("") as CrdtAdapter, recording)).toMatchObject({ oracle: "" });
  },
);
