/** A separate process for tests: locks a directory, reports the result, and keeps running. */
import { lockDirectory } from "../directory/lock.ts";

const directory = process.argv[2] ?? "";
try {
  await lockDirectory(directory);
  process.send?.({ held: true });
} catch (error) {
  process.send?.({ held: false, message: String(error) });
}
// The channel to the parent keeps this process alive.
process.on("message", () => undefined);
