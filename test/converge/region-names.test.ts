import { expect, test } from "vitest";
import { convergeOptions } from "../../harness/converge/options.ts";
import { listRegionIds } from "../../harness/converge/world/region.ts";

const read = (text) => convergeOptions.regions.read([text]);

test("--regions takes a count or names", () => {
  expect([read("3"), read("cairo, eu-west-1")]).toEqual([3, { names: ["cairo", "eu-west-1"] }]);
});

test.each([
  ["cairo", "2 to 9 names"],
  ["a,b,c,d,e,f,g,h,i,j", "2 to 9 names"],
  ["cairo,,rome", '"" is not a valid region name'],
  ["cairo,new york", '"new york" is not a valid region name'],
  ["cairo,cairo", "given twice"],
  ["eu,eu2", '"eu2" could be the id of eu'],
  ["cairo,server", "the server, which comes first"],
])("the invalid value --regions %s is rejected with the reason", (text, why) => {
  expect(() => read(text)).toThrow(why);
});

test("unnamed regions get default ids that do not collide with the user's region names", () => {
  expect(listRegionIds({ regionNames: ["cai", "fra2"] }).slice(0, 4)).toEqual(["cai", "fra2", "iad", "gru"]);
});
