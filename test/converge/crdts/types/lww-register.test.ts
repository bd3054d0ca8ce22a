import { describe, expect, it } from "vitest";
import { deleteRegister, mergeRegisters, writeRegister } from "../../../../workloads/crdts/types/lww-register.ts";

const at = (l: number, c = 0, node = "fra") => ({ l, c, node });

describe("the last-writer-wins register", () => {
  it("keeps the write with the later timestamp in either merge order", () => {
    const older = writeRegister("old", at(9));
    const newer = writeRegister("new", at(10));
    expect(mergeRegisters(older, newer)).toBe(newer);
    expect(mergeRegisters(newer, older)).toBe(newer);
  });

  it("breaks a timestamp tie by region id", () => {
    const ours = writeRegister("cairo", at(10, 0, "cai"));
    const theirs = writeRegister("frankfurt", at(10, 0, "fra"));
    expect(mergeRegisters(ours, theirs)).toBe(theirs);
    expect(mergeRegisters(theirs, ours)).toBe(theirs);
  });

  it("keeps the existing value when merged with an unset register", () => {
    const register = writeRegister(1, at(1));
    expect(mergeRegisters(undefined, register)).toBe(register);
    expect(mergeRegisters(register, undefined)).toBe(register);
    expect(mergeRegisters(undefined, undefined)).toBeUndefined();
  });

  it("lets a deletion win over an older write that arrives later", () => {
    const deletion = deleteRegister<number>(at(11));
    expect(mergeRegisters(deletion, writeRegister(1, at(10)))).toBe(deletion);
    expect(deletion).toEqual({ value: undefined, deleted: true, timestamp: at(11) });
  });
});
