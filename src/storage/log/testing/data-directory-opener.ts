/** A separate process for tests: opens a data directory and prints the result. */
import { ProglogError } from "#base";
import { openDataDirectory } from "../directory/data-directory.ts";

try {
  await (await openDataDirectory(process.argv[2] ?? "")).close();
  process.stdout.write("opened\n");
} catch (error) {
  const code = error instanceof ProglogError ? error.code : "?";
  process.stdout.write(`${code} ${String(error)}\n`);
}
