#!/usr/bin/env node
// The `shanghai` command. The binary replaces this process, and thereby keeps its parent and gets its signals.

import { ShanghaiError, binary, checkBinary } from "./binary.js";

try {
  if (!process.execve) throw new ShanghaiError(`shanghai needs Node.js 26, but this is ${process.version}`);
  checkBinary();
  process.execve(binary, ["shanghai", ...process.argv.slice(2)], process.env);
} catch (error) {
  if (!(error instanceof ShanghaiError)) throw error;
  console.error(error.message);
  process.exitCode = 1;
}
