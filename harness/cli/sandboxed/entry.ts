// Runs a command inside its sandbox.
import { type PackedCall, unpackOptions } from "../../commands/sandboxed/call.ts";
import { serveInSandbox } from "../../commands/sandboxed/inside.ts";
import { commandIndex } from "../commands/index.ts";

serveInSandbox(async (call: PackedCall, io) => {
  const command = await commandIndex.find(({ name }) => name === call.name)!.load();
  const { positionals, file } = call;
  return await command.run({ options: unpackOptions(command.options, call), positionals, file }, io);
});
