/** Prints the given test files, and all test code that they import. `.ci/install.sh` searches it for programs. */
import { importsOf, readAllSources } from "../prove/code.ts";
import { isTest } from "../support/sources.ts";

const testCode = new Map(
  [...readAllSources()].filter(([path]) => !path.startsWith("src/") || isTest(path)),
);
const files = process.argv.slice(2);
const paths = new Set(files.flatMap((file) => [file, ...importsOf(file, testCode)]));
process.stdout.write(`${[...paths].join("\n")}\n`);
