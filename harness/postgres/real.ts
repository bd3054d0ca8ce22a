// Node's original functions, saved before the simulation replaces them, so that Holdfast can still reach the real
// PostgreSQL.

import fs from "node:fs";
import net from "node:net";
import { findOriginalConnect } from "../core/intercept-connect.ts";

const { Socket } = net;
const connect = findOriginalConnect(Socket.prototype);

export const real = {
  connect: (path: string): net.Socket => Reflect.apply(connect, new Socket(), [{ path }]),
  kill: process.kill.bind(process),
  openSync: fs.openSync,
  closeSync: fs.closeSync,
  readSync: fs.readSync,
  writeSync: fs.writeSync,
  setTimeout,
  clearTimeout,
  setImmediate,
};
