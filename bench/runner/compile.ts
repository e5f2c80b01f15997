import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import ts from "typescript";

const OPTIONS: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2023,
  module: ts.ModuleKind.ESNext,
  verbatimModuleSyntax: true,
  rewriteRelativeImportExtensions: true,
  inlineSourceMap: true,
};

/**
 * Compiles `src` and `bench` into `into`, file by file and without type checks. So the measured
 * code is that of the release: the development loader wraps every function, which costs a third of
 * the speed on hot paths and tens of megabytes.
 */
export function compile(root: string, into: string): void {
  for (const folder of ["src", "bench"]) {
    for (const name of readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })) {
      // Kafka's client runs from its source.
      if (name.endsWith(".java")) cpSync(join(root, folder, name), join(into, folder, name));
      if (!name.endsWith(".ts") || /\.(test|system)\.ts$/.test(name)) continue;
      const source = readFileSync(join(root, folder, name), "utf8");
      const { outputText } = ts.transpileModule(source, {
        compilerOptions: OPTIONS,
        fileName: join(root, folder, name),
      });
      const target = join(into, folder, name.replace(/\.ts$/, ".js"));
      mkdirSync(dirname(target), { recursive: true });
      writeFileSync(target, outputText);
    }
  }
  for (const name of ["package.json", "proto"]) {
    cpSync(join(root, name), join(into, name), { recursive: true });
  }
}
