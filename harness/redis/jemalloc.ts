// Makes a copy of jemalloc that can start beside libfaketime.
//
// jemalloc's start-up calls `clock_gettime` and `pthread_cond_init`. libfaketime replaces both, and allocates memory in
// them, so the two libraries deadlock. The copy imports other functions of the same symbol versions, which libfaketime
// leaves alone. jemalloc then sees no time pass, so it may keep freed memory for longer.

/** Offsets and sizes in a 64-bit, little-endian ELF file, from elf(5). */
const FILE_HEADER = { sectionsOffset: 40, sectionCount: 60 };
const SECTION = { bytes: 64, type: 4, offset: 24, size: 32, link: 40 };
const SYMBOL_BYTES = 24;
const DYNAMIC_SYMBOLS = 11;
const ELF_64_LITTLE_ENDIAN = "\x7fELF\x02\x01";

interface ElfSymbol {
  /** Where the symbol's entry starts. Its first field points to the name. */
  entryOffset: number;
  nameOffset: number;
}

function readDynamicSymbols(elf: Buffer): Map<string, ElfSymbol> {
  const readSize = (at: number) => Number(elf.readBigUInt64LE(at));
  const sections = Array.from(
    { length: elf.readUInt16LE(FILE_HEADER.sectionCount) },
    (_, index) => readSize(FILE_HEADER.sectionsOffset) + index * SECTION.bytes,
  );
  const table = sections.find((section) => elf.readUInt32LE(section + SECTION.type) === DYNAMIC_SYMBOLS);
  const symbols = new Map<string, ElfSymbol>();
  if (table === undefined) return symbols;
  const names = readSize(sections[elf.readUInt32LE(table + SECTION.link)]! + SECTION.offset);
  for (let at = 0; at < readSize(table + SECTION.size); at += SYMBOL_BYTES) {
    const entryOffset = readSize(table + SECTION.offset) + at;
    const nameOffset = names + elf.readUInt32LE(entryOffset);
    symbols.set(elf.toString("latin1", nameOffset, elf.indexOf(0, nameOffset)), { entryOffset, nameOffset });
  }
  return symbols;
}

/**
 * Whether a program calls jemalloc's own functions, as Redis 8 and Valkey do. Those crash on memory from another
 * allocator.
 */
export const needsJemalloc = (program: Buffer): boolean =>
  ["mallocx\0", "sdallocx\0"].some((name) => program.includes(name));

/** @throws Error if the library is not built as expected */
export function patchJemalloc(library: Buffer): Buffer {
  if (library.toString("latin1", 0, ELF_64_LITTLE_ENDIAN.length) !== ELF_64_LITTLE_ENDIAN)
    throw new Error("its jemalloc is not a 64-bit library");
  const symbols = readDynamicSymbols(library);
  const [clock, init, signal] = ["clock_gettime", "pthread_cond_init", "pthread_cond_signal"].map((name) =>
    symbols.get(name),
  );
  const patched = Buffer.from(library);
  if (clock) patched.write("clock_getres\0", clock.nameOffset, "latin1");
  // jemalloc's condition variables are filled with zeros, which is their initial state. Signalling one that has no
  // waiter does nothing.
  if (init && signal) patched.writeUInt32LE(library.readUInt32LE(signal.entryOffset), init.entryOffset);
  return patched;
}
