// Where the binary is, and whether this system can run it.

import { accessSync, constants, readFileSync } from "node:fs";
import { join } from "node:path";

export const binary = join(import.meta.dirname, "bin", "shanghai");

export class ShanghaiError extends Error {
  name = "ShanghaiError";
}

/** npm checks which C library a system has, but not its version. */
export function checkBinary() {
  // scripts/wheel-and-npm adds this field.
  const { needs } = JSON.parse(readFileSync(join(import.meta.dirname, "package.json"), "utf8"));
  const glibc = glibcVersion();
  if (!glibc || glibc.localeCompare(needs.glibc, "en", { numeric: true }) < 0) {
    const found = glibc ? `glibc ${glibc}` : "no glibc";
    throw new ShanghaiError(`shanghai needs ${needs.description}, but this system has ${found}`);
  }
  try {
    accessSync(binary, constants.X_OK);
  } catch (cause) {
    throw new ShanghaiError(`cannot run ${binary}: it is missing or not executable`, { cause });
  }
}

/** @returns {string | undefined} */
function glibcVersion() {
  const report = /** @type {any} */ (process.report);
  const { excludeNetwork } = report;
  // A report would otherwise look up the name of each socket's peer.
  report.excludeNetwork = true;
  try {
    return report.getReport().header.glibcVersionRuntime;
  } finally {
    report.excludeNetwork = excludeNetwork;
  }
}
